package host

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"
	"unicode"
)

// nameHeader has the file name that a download should get, in percent-encoding. For a signed address, cluster/internal/api sets it.
const nameHeader = "Martinelli-File-Name"

// filenameOf returns the name under which a browser saves a download: the one that the request asks for, or else the end of the key.
func filenameOf(r *http.Request, key string) string {
	asked, _ := url.PathUnescape(r.Header.Get(nameHeader)) // An unreadable name is no name.
	return cmp.Or(strings.Map(inFilename, asked), key[strings.LastIndexByte(key, '/')+1:])
}

// inFilename replaces the characters that would make a name a path, or let it appear with another extension.
func inFilename(c rune) rune {
	if c == '/' || c == '\\' || unicode.IsControl(c) || unicode.Is(unicode.Bidi_Control, c) {
		return '_'
	}
	return c
}
