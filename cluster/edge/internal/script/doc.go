// Package script lets Go call the browser's JavaScript: exceptions become errors, promises are awaited, and listeners
// are released. Nothing here evaluates text, so a page's Content-Security-Policy need not allow that.
// Outside browsers the package is empty.
package script
