//go:build martinelli_page

package commit

// tie does nothing in a page, which runs no ledger and links no SHA-256.
func (*Ledger) tie([]Change, []effect) {}
