// Package troubles runs every loop and every verb, embedded and through a client, under each
// trouble that passes by itself. It also checks what must still end a loop.
package troubles
