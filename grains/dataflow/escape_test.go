//go:build inside

package dataflow

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

// The ids of crossings are kept by applications, and must not change.
func TestEscapeIsPathEscape(t *testing.T) {
	for c := range 256 {
		s := string([]byte{'a', byte(c), 'b'})
		require.Equal(t, url.PathEscape(s), escape(s))
	}
}
