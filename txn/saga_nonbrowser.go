//go:build !martinelli_page

package txn

// inBrowser reports whether this program is built for a browser, where sagas are only called and never run. It is true only in
// the programs that the tool wasmc builds: see saga_browser.go.
const inBrowser = false
