// Package compile measures what an edit costs the compiler, and what encoded elements cost at run time.
//
// It compares this checkout with a checkout of an earlier release. The two take turns, and a ratio is the median of the
// turns' ratios. builds.go times the compiler, and handles.go times a program that both checkouts have built.
package compile
