// Package recipes contains the code from docs/recipes.md, docs/kubernetes.md and docs/usage.md.
// Copy what you need.
// Functions with a replkv.KV accept a *replkv.DB or package client's *Client. The others also work
// with package client if you replace *replkv.DB with *client.Client.
package recipes
