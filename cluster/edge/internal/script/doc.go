// Package script lets Go call the browser's JavaScript: exceptions become errors, promises are awaited, and listeners are
// released. Nothing here evaluates strings as code, so a page's Content-Security-Policy need not allow eval. Outside browsers the
// package is empty.
package script
