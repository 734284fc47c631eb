package dataflow

import (
	"fmt"
	"strings"
)

// escape is equivalent to url.PathEscape. Importing that package would make every program for browsers larger.
func escape(s string) string {
	var b []byte
	for _, c := range []byte(s) {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("-_.~$&+=:@", c) >= 0 {
			b = append(b, c)
		} else {
			b = fmt.Appendf(b, "%%%02X", c)
		}
	}

	return string(b)
}
