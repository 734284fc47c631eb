// Package omissions runs the search of package omit on the overlay, on the synchronisation of replicas, on the commit of
// transactions, and on the three together. It has only tests.
//
//	go test ./integration/search/omissions                      # the short form
//	go test ./integration/search/omissions -v -long -timeout 1h # more seeds, larger sets, and the wide search
//
// The protocols are the product's state machines. The hosts that drive them here are small ones of these tests.
package omissions
