//go:build !martinelli_page

package txn

const inPage = false
