//go:build martinelli_page

package txn

// inBrowser reports that this program is built for a browser. wasmc has replaced the functions of its sagas with nil.
const inBrowser = true
