//go:build !martinelli_page

package device

// siloLinked is false in a build for a web page. A page is never a silo, so it omits the codecs that only a silo needs.
const siloLinked = true
