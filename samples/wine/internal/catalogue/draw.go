package catalogue

import (
	"bytes"
	"image"
	"image/color"
	"image/jpeg"
	"math"
	"math/rand/v2"
	"strings"
	"unicode"

	"golang.org/x/image/draw"
	"golang.org/x/image/font"
	"golang.org/x/image/font/basicfont"
	"golang.org/x/image/math/fixed"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
	"golang.org/x/text/unicode/norm"
)

// The size of a drawn label, which is the same as that of the photographs.
const (
	labelWidth, labelHeight = 240, 320
	labelQuality            = 90
)

// drawLabel paints a bottle with the wine's label: paper, frame, an emblem made
// of strokes, winery and name. rng decides the layout, so that no two look alike.
func drawLabel(w Wine, rng *rand.Rand) []byte {
	img := image.NewRGBA(image.Rect(0, 0, labelWidth, labelHeight))
	fill(img, img.Bounds(), randomColor(rng, 40, 120))
	bottle := image.Rect(14+rng.IntN(16), 0, labelWidth-14-rng.IntN(16), labelHeight)
	fill(img, bottle, randomColor(rng, 5, 60))
	fill(img, image.Rect(bottle.Min.X+8, 0, bottle.Min.X+14, labelHeight), randomColor(rng, 90, 140)) // a reflection

	paper := randomColor(rng, 185, 250)
	ink := randomColor(rng, 0, 90)
	nameInk := randomColor(rng, 0, 90)
	if rng.IntN(4) == 0 {
		paper = randomColor(rng, 30, 100)
		ink = randomColor(rng, 190, 255)
		nameInk = randomColor(rng, 190, 255)
	}
	top := 30 + rng.IntN(60)
	label := image.Rect(bottle.Min.X+4, top, bottle.Max.X-4, min(labelHeight-10, top+190+rng.IntN(60)))
	fill(img, label, paper)
	drawPattern(img, label.Inset(2), rng, paper)
	drawFrame(img, label.Inset(5+rng.IntN(4)), 1+rng.IntN(4), ink)

	emblem := image.Pt((label.Min.X+label.Max.X)/2+rng.IntN(41)-20, label.Min.Y+45+rng.IntN(30))
	textTop := label.Min.Y + 105
	if rng.IntN(3) == 0 { // the name above, the emblem below
		emblem.Y = label.Max.Y - 50
		textTop = label.Min.Y + 20
	}
	drawEmblem(img, emblem, rng, ink, randomColor(rng, 60, 200))
	drawText(img, label, textTop, 1+rng.Float64()*0.6, ink, w.Winery)
	drawText(img, label, textTop+34, 1.2+rng.Float64()*0.8, nameInk, w.Name)
	drawText(img, label, textTop+68, 1, ink, w.Country+" "+w.Type)

	var buf bytes.Buffer
	// Encoding an RGBA picture of this size into memory cannot fail.
	if err := jpeg.Encode(&buf, img, &jpeg.Options{Quality: labelQuality}); err != nil {
		panic(err)
	}
	return buf.Bytes()
}

// randomColor returns a random colour whose channels are in [lo, hi).
func randomColor(rng *rand.Rand, lo, hi int) color.RGBA {
	c := func() uint8 { return uint8(lo + rng.IntN(hi-lo)) }
	return color.RGBA{c(), c(), c(), 255}
}

func fill(img draw.Image, r image.Rectangle, c color.Color) {
	draw.Draw(img, r, image.NewUniform(c), image.Point{}, draw.Src)
}

// drawPattern paints a few large ellipses at random positions, in tints of the paper colour.
func drawPattern(img *image.RGBA, r image.Rectangle, rng *rand.Rand, paper color.RGBA) {
	shade := func(v uint8, delta int) uint8 {
		if v > 128 {
			return uint8(int(v) - delta)
		}
		return uint8(int(v) + delta)
	}

	for range 5 + rng.IntN(4) {
		delta := 30 + rng.IntN(90)
		tint := color.RGBA{shade(paper.R, delta), shade(paper.G, delta), shade(paper.B, delta), 255}
		cx := float64(r.Min.X + rng.IntN(r.Dx()))
		cy := float64(r.Min.Y + rng.IntN(r.Dy()))
		sin, cos := math.Sincos(rng.Float64() * math.Pi)
		long, wide := 20+50*rng.Float64(), 8+22*rng.Float64()
		for y := r.Min.Y; y < r.Max.Y; y++ {
			for x := r.Min.X; x < r.Max.X; x++ {
				dx, dy := float64(x)-cx, float64(y)-cy
				if a, b := (dx*cos+dy*sin)/long, (dy*cos-dx*sin)/wide; a*a+b*b < 1 {
					img.SetRGBA(x, y, tint)
				}
			}
		}
	}
}

func drawFrame(img draw.Image, r image.Rectangle, width int, c color.Color) {
	for _, side := range []image.Rectangle{
		{r.Min, image.Pt(r.Max.X, r.Min.Y+width)},
		{image.Pt(r.Min.X, r.Max.Y-width), r.Max},
		{r.Min, image.Pt(r.Min.X+width, r.Max.Y)},
		{image.Pt(r.Max.X-width, r.Min.Y), r.Max},
	} {
		fill(img, side, c)
	}
}

// drawEmblem paints a star-like figure: r(φ) = R·(1 + a·cos(kφ+θ)) with a ring
// and a few dots.
func drawEmblem(img *image.RGBA, center image.Point, rng *rand.Rand, ink, accent color.RGBA) {
	radius := 18 + 18*rng.Float64()
	points := float64(2 + rng.IntN(7))
	amplitude := 0.2 + 0.5*rng.Float64()
	rotation := rng.Float64() * 2 * math.Pi
	xScale := 0.7 + 0.6*rng.Float64()
	innerRatio := rng.Float64() * 0.8
	for y := -45; y <= 45; y++ {
		for x := -60; x <= 60; x++ {
			r := math.Hypot(float64(x)*xScale, float64(y))
			phi := math.Atan2(float64(y), float64(x))
			edge := radius * (1 + amplitude*math.Cos(points*phi+rotation)) / (1 + amplitude/2)
			switch {
			case r > edge:
			case r > edge*innerRatio:
				img.SetRGBA(center.X+x, center.Y+y, ink)
			default:
				img.SetRGBA(center.X+x, center.Y+y, accent)
			}
		}
	}

	for range 3 + rng.IntN(5) {
		p := center.Add(image.Pt(rng.IntN(120)-60, rng.IntN(70)-35))
		fill(img, image.Rectangle{p, p.Add(image.Pt(3+rng.IntN(9), 3+rng.IntN(9)))}, accent)
	}
}

// drawText centres the text in the label, scaled down if it would not fit.
func drawText(img *image.RGBA, label image.Rectangle, top int, scale float64, ink color.Color, text string) {
	face := basicfont.Face7x13
	text = removeAccents(text)
	width := font.MeasureString(face, text).Ceil()
	if width == 0 {
		return
	}

	scale = min(scale, float64(label.Dx()-24)/float64(width))
	small := image.NewRGBA(image.Rect(0, 0, width, face.Height))
	d := font.Drawer{Dst: small, Src: image.NewUniform(ink), Face: face, Dot: fixed.P(0, face.Ascent)}
	d.DrawString(text)
	w := int(float64(width) * scale)
	h := int(float64(face.Height) * scale * 1.3)
	x := (label.Min.X + label.Max.X - w) / 2
	draw.BiLinear.Scale(img, image.Rect(x, top, x+w, top+h), small, small.Bounds(), draw.Over, nil)
}

// removeAccents removes accents, because the bitmap font has none.
func removeAccents(s string) string {
	plain, _, err := transform.String(transform.Chain(norm.NFD, runes.Remove(runes.In(unicode.Mn))), s)
	if err != nil {
		return strings.ToValidUTF8(s, "")
	}
	return plain
}
