// Package worker is the edge node of the TypeScript client. It runs in a web worker: see docs/typescript.md.
//
// "wasmc -worker" generates a main that calls Run. Write that main yourself only to run processes in the browser. Build it with
// "wasmc -tags martinelli_worker", and give the output directory to the TypeScript client's Vite plugin as "prebuilt". To
// exchange variables with devices of other principals (package friends), set Config.Friends and leave out the tag.
//
// The package answers JSON requests, each independently of the others. The code that coordinates several tabs is in
// cluster/web/src/offline.
package worker

// For maintainers.
//
// Run (run_js.go) gives the worker's script three functions: open, begin and cancel. Each request that the script begins goes to
// service.serve (service.go) on a goroutine of its own. Package cluster/internal/front converts between JSON and variables.
// report.go produces the JSON for the node's status and errors, friends.go serves the requests about friends, and receipts.go
// keeps a retried write from being applied twice.
//
// # Terms
//
//   - The script is the TypeScript that runs in the worker, and loads this program: cluster/web/src/offline/program.ts.
//   - A tab is one open page of the application. All tabs use one worker. When the worker ends together with the tab that started
//     it, the next worker opens the same database, and the other tabs retry their unanswered requests there.
//   - A receipt (embedded.Receipt) is a deduplication record: the stored sequence number of a tab's last write.
//   - A problem is an error as JSON. Its field "fate" reports whether the request has had an effect.
//   - A local view is one that the node computes from the variables that it holds. It is partial while the node lacks an input
//     that it has requested (partial.go).
//   - A pairing connects two browsers by an invitation, without a silo. An edge.Meeting is one side of it.
//   - A refusal (edge.Refusal) is a change that the silos have not applied, and that the node has rolled back.
//
// # Requests
//
// A front.Request has an Op. Name and Key name a variable, and Name and Group name the rows of one key of a view. With the Method
// front.QueryMethod, Body is a query of that source, whose result is a page of rows. Local asks for a local view. In a write, and
// in hold, create, release, share and unshare, Body is an array of further requests, one for each variable, view or range.
//
// Most operations are the methods of edge.Node of the same names. The following exist only for the script:
//
//	follow    signals each change of a variable, a view or a query, until it is cancelled
//	overtake  waits until the node's copy of a variable includes all that the silos have now, so that a tab shows no older value
//	persist   waits until the database contains all that reads return, so that the next worker shows nothing older
//	tabs      lists the tabs that have a receipt; the script calls forget for each of them once it has been closed
