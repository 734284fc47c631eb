//go:build martinelli_page

package device

const siloLinked = false
