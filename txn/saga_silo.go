//go:build !martinelli_page

package txn

// inPage is false in all programs but those that wasmc builds for a browser: see saga_page.go.
const inPage = false
