//go:build !martinelli_page

package txn

// inBrowser is false in all programs but those that wasmc builds for a browser: see saga_browser.go.
const inBrowser = false
