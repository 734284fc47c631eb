package qr_test

import (
	"flag"
	"fmt"
	"image"
	"image/color"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge/qr"
)

var codes = flag.Int("codes", 10, "how many codes TestACameraReadsWhatIsDrawn draws")

// photograph shows a code turned, a little from the side, pale and with noise.
func photograph(t *testing.T, svg string, r *rand.Rand) image.Image {
	dark := map[image.Point]bool{}
	last := image.Point{}
	for _, square := range regexp.MustCompile(`M\d+ \d+`).FindAllString(svg, -1) {
		_, err := fmt.Sscanf(square, "M%d %d", &last.X, &last.Y)
		require.NoError(t, err)
		dark[last] = true
	}

	const size = 480
	picture := image.NewGray(image.Rect(0, 0, size, size))
	middle := float64(last.Y+5) / 2
	sin, cos := math.Sincos(r.Float64() * 2 * math.Pi)
	for y := range size {
		for x := range size {
			u, v := float64(x-size/2), float64(y-size/2)
			scale := 5 + u/2000
			grey := 190
			if dark[image.Pt(int((u*cos-v*sin)/scale+middle), int((u*sin+v*cos)/scale+middle))] {
				grey = 60
			}

			picture.SetGray(x, y, color.Gray{Y: uint8(grey + r.IntN(20))})
		}
	}

	return picture
}

func TestACameraReadsWhatIsDrawn(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 1))
	for range *codes {
		text := "MEET"
		for range 12 + r.IntN(12) {
			text += fmt.Sprintf("%016X", r.Uint64())
		}

		svg, err := qr.SVG(text)
		require.NoError(t, err)
		read := ""
		for frame := 0; frame < 10 && read == ""; frame++ {
			read, _ = qr.Read(photograph(t, svg, r))
		}

		require.Equal(t, text, read)
	}
}

func TestWhatIsNoCode(t *testing.T) {
	t.Parallel()
	for _, size := range []int{0, 1, 100} {
		_, err := qr.Read(image.NewGray(image.Rect(0, 0, size, size)))
		require.ErrorIs(t, err, qr.ErrNoCode)
	}

	for _, text := range []string{"", strings.Repeat("A", 5000)} {
		_, err := qr.SVG(text)
		require.Error(t, err)
	}
}
