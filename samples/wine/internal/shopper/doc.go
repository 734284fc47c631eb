// Package shopper is the wine shop on one customer's device, without the user interface: an edge node, the photographs that wait
// for an upload, and the calls that need a connection. The program cmd/page shows it in a browser.
//
// [Open] starts goroutines that follow the node's status and variables. They signal [Shopper.Changed], and the page then reads
// [Shopper.State]. The album is the device's own store of photographs. While the device is online, the shopper also syncs in the
// background: it uploads and downloads photographs, and reads the wallet.
package shopper
