//go:build martinelli_page

package txn

// inBrowser reports that this program is built for a browser. wasmc, the tool that builds such programs, has then replaced the
// functions of the program's sagas with nil.
const inBrowser = true
