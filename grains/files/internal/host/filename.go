package host

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"
	"unicode"
)

// nameHeader carries the percent-encoded file name for a download. For a signed URL, cluster/internal/api sets it.
const nameHeader = "Martinelli-File-Name"

// filenameOf returns the name under which a browser saves a download: the name that the request asks for, or else the last path
// segment of the key.
func filenameOf(r *http.Request, key string) string {
	requested, _ := url.PathUnescape(r.Header.Get(nameHeader)) // An invalid name is treated as absent.
	return cmp.Or(strings.Map(sanitizeFilenameRune, requested), key[strings.LastIndexByte(key, '/')+1:])
}

// sanitizeFilenameRune replaces the characters that would turn a name into a path, or disguise its extension.
func sanitizeFilenameRune(c rune) rune {
	if c == '/' || c == '\\' || unicode.IsControl(c) || unicode.Is(unicode.Bidi_Control, c) {
		return '_'
	}
	return c
}
