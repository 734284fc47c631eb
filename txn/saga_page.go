//go:build martinelli_page

package txn

// inPage says that this is the program of a page. wasmc has put nil in place of the functions of its sagas.
const inPage = true
