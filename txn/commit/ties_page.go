//go:build martinelli_page

package commit

// These do nothing in a page, which runs no ledger and links no SHA-256.

func (*handing) tie([]Change, []effect) {}
func (*Ledger) untie([]Owner, int64)    {}
