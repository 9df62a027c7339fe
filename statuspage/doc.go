// Package statuspage provides a web page that shows the status of a store. At the top, a sentence
// describes the health of the cluster and what the operator should do next. Below it are the
// members, charts for the last half hour, events and limits. If [Options.Keys] is set, further
// tabs show the keys as folders, the queues with their jobs, and the indexes.
//
//	var events statuspage.Recorder
//	db, err := replkv.Open(replkv.Config{Dir: "data", Events: events.Listen(replkv.EventListener{})})
//	...
//	page := statuspage.New(db, statuspage.Options{Events: &events})
//	mux.Handle("/replkv/", http.StripPrefix("/replkv", page))
//
// The page does not authenticate its callers. The application must do so, because anyone who can
// open the page sees the members' addresses and errors and, with Options.Keys, all data. The page
// is read-only: it serves only GET requests, which never change anything.
//
// The page shows what a single member knows, and that member's own copy of the data. It therefore
// works even if there is no leader or the store has stopped. A tab with data has a note at the top
// unless a quorum has confirmed that the copy is current. Only the leader knows the details of all
// members, so its page shows the most.
package statuspage
