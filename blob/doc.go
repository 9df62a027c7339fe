// Package blob stores values of up to 8 GiB, and logs that grow while others read them, in any kv.KV:
//
//	files := blob.Bucket{Store: db, Prefix: "files/"}
//	info, err := files.Put(ctx, "report.pdf", request.Body)
//
//	r, err := files.Open(ctx, "report.pdf")
//	http.ServeContent(w, request, r.Info.Name, r.Info.Modified, r)
//
// Each Put, Append and Delete takes effect at one revision. A Reader gets one version of a blob or
// an error, and never a mixture of versions. What a failed or crashed writer has uploaded is
// invisible, and is removed automatically.
//
// Every member stores every blob, and a replaced or deleted blob takes space until it has left the
// history. docs/blobs.md has an example that uploads, serves and tails.
//
// # Errors
//
// Besides the errors that each method names, it can return those of the store, such as
// kv.ErrNoLeader or kv.ErrQuota. A method that takes a name returns:
//
//   - kv.ErrInvalidArgument if the name is empty.
//   - kv.ErrTooLarge if the bucket's Prefix and the name have more than 4,094 bytes together.
//   - kv.ErrUndecodable if the name's key holds something other than a blob. No method changes
//     such a key.
//
// After a failed write, kv.OutcomeOf reports whether the blob may have changed.
package blob
