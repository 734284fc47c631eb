//go:build !martinelli_page

package device

// siloLinked is false in a page. That is never a silo, so it leaves out the codecs that only a silo needs.
const siloLinked = true
