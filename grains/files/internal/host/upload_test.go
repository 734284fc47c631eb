package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMediaTypesAsBrowsersWriteThem(t *testing.T) {
	for given, want := range map[string]string{
		"image/png;base64":                  "image/png",
		"IMAGE/PNG; Base64;":                "image/png",
		"image/svg+xml;utf8":                "image/svg+xml",
		"text/plain;charset=":               "text/plain",
		"text/plain;charset=utf-8;base64":   "text/plain; charset=utf-8",
		"video/webm;codecs=vp8,opus;base64": `video/webm; codecs="vp8,opus"`,
		`text/plain;name="a;b;c";base64`:    `text/plain; name="a;b;c"`,
		"data:image/png;base64":             "",
		"image/png;base64,iVBORw0":          "",
		"image/png;a\r\nSet-Cookie: b":      "",
		";base64":                           "",
	} {
		got, err := normalizeType(given)
		require.Equal(t, want, got, given)
		require.Equal(t, want == "", err != nil, given)
	}
}
