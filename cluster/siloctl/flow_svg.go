package main

import (
	"bytes"
	"fmt"
	"html"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file draws the dataflow graph for "flow --svg". Each node is a box, and each edge a curve with its rate and lag.
// flow_layout.go computes the positions: nodes get the even columns, and the labels of edges the odd ones.

// Lengths in the picture, in pixels. The font is monospaced, so the width of a text is known.
const (
	fontSize   = 12
	charWidth  = 7.4
	lineHeight = 16
	padding    = 8
	margin     = 20
)

// maxNameLength is how many characters of a name its box shows. The tooltip shows the full name.
const maxNameLength = 40

const textColour, grey, amber, red = "#1f2933", "#616e7c", "#b45309", "#c81e1e"

// svgDocument is an SVG document that is being written.
type svgDocument struct{ bytes.Buffer }

// drawFlow returns the graph as SVG, in layers from left to right.
func drawFlow(r *cluster.Report) []byte {
	var l layout
	boxes := map[cluster.FlowID]*cell{}
	for _, n := range r.Flow.Nodes {
		lines := nodeLines(n)
		boxes[n.FlowID] = l.add(2*n.Layer, widthOf(lines)+2*padding, len(lines)*lineHeight+2*padding) // labels have the odd columns
	}

	var paths [][]*cell
	for _, e := range r.Flow.Edges {
		paths = append(paths, l.connect(boxes[e.From], boxes[e.To], widthOf(edgeLines(e)), 2*lineHeight))
	}

	width, height := l.computePositions()
	notes := append(flowNotes(r), fmt.Sprintf("Dataflow of cluster %s. Above an edge: elements per second. Below it: lag.", r.Cluster))

	var p svgDocument
	fmt.Fprintf(&p, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" font-family="monospace" font-size="%[3]d">
<rect width="%[1]d" height="%[2]d" fill="white"/>
<g transform="translate(%[4]d %[4]d)">
`, max(width, widthOf(notes))+2*margin, height+(len(notes)+1)*lineHeight+2*margin, fontSize, margin)

	for i, e := range r.Flow.Edges {
		p.edge(e, paths[i])
	}

	for _, n := range r.Flow.Nodes {
		p.node(n, boxes[n.FlowID])
	}

	p.lines(0, height+lineHeight, grey, "normal", notes)
	p.WriteString("</g>\n</svg>\n")
	return p.Bytes()
}

// nodeLines returns the text in a node's box. It omits why a node has failed, because pictures get shared, and the reason may
// quote an element.
func nodeLines(n cluster.FlowNode) []string {
	if name := []rune(n.Name); len(name) > maxNameLength {
		n.Name = string(name[:maxNameLength-1]) + "…"
	}

	kind := orNone(n.Kind)
	if n.Elements != nil {
		kind += fmt.Sprintf(", %d element", *n.Elements)
		if *n.Elements != 1 {
			kind += "s"
		}
	}

	lines := []string{n.Label(), kind, orNone(n.Silo)}
	if n.State != cluster.FlowRunning {
		lines = append(lines, string(n.State))
	}

	return lines
}

func edgeLines(e cluster.FlowEdge) []string {
	switch e.State {
	case cluster.FlowRunning:
		return []string{rateText(e), lagText(e)}
	case cluster.FlowClosed:
		return []string{string(e.State)}
	}

	return []string{rateText(e) + ", " + string(e.State), lagText(e)}
}

func (p *svgDocument) node(n cluster.FlowNode, c *cell) {
	fill := "#f5f7fa"
	corner := 4
	switch {
	case n.State == cluster.FlowFailed:
		fill = "#fde8e8"
	case n.Copy:
		fill = "#e6f6ec"
		corner = 14
	case n.Kind == "source":
		fill = "#e3f0fc"
	}

	top, lines := c.y-c.height/2, nodeLines(n)
	fmt.Fprintf(p, `<g><title>%s</title><rect x="%d" y="%d" width="%d" height="%d" rx="%d" fill="%s" stroke="%s"/>`+"\n",
		escaped(n.Label()), c.x, top, c.width, c.height, corner, fill, colourOf(n.State))
	p.lines(c.x+padding, top+padding, textColour, "bold", lines[:1])
	p.lines(c.x+padding, top+padding+lineHeight, colourOf(n.State), "normal", lines[1:])
	p.WriteString("</g>\n")
}

func (p *svgDocument) edge(e cluster.FlowEdge, path []*cell) {
	const tip = 7 // the length of the arrowhead
	colour, dashes := colourOf(e.State), "none"
	if e.State != cluster.FlowRunning {
		dashes = "5 3"
	}

	x := path[0].x + path[0].width
	y := path[0].y
	label := path[1]
	end := path[len(path)-1]
	fmt.Fprintf(p, `<path fill="none" stroke="%s" stroke-dasharray="%s" d="M%d %d`, colour, dashes, x, y)

	for _, c := range path[1:] {
		enter, leave := c.x, c.x+c.width
		if c == end {
			enter = c.x - tip
			leave = c.x - tip
		}

		middle := (x + enter) / 2
		fmt.Fprintf(p, " C%d %d %d %d %d %d H%d", middle, y, middle, c.y, enter, c.y, leave)
		x = leave
		y = c.y
	}

	fmt.Fprintf(p, `"/><path fill="%s" d="M%d %d l%d -4 v8 z"/>`+"\n", colour, end.x, end.y, -tip)
	p.lines(label.x, label.y-lineHeight, colour, "normal", edgeLines(e))
}

func (p *svgDocument) lines(x, top int, colour, weight string, lines []string) {
	for i, line := range lines {
		fmt.Fprintf(p, `<text x="%d" y="%d" fill="%s" font-weight="%s">%s</text>`+"\n", x, top+i*lineHeight+fontSize, colour, weight, escaped(line))
	}
}

func colourOf(s cluster.FlowState) string {
	switch s {
	case cluster.FlowRunning:
		return grey
	case cluster.FlowFailed, cluster.FlowCutOff, cluster.FlowClosed:
		return red
	}

	return amber
}

func widthOf(lines []string) (width int) {
	for _, line := range lines {
		width = max(width, int(charWidth*float64(text.StringWidthWithoutEscSequences(printable(line)))))
	}
	return width
}

// escaped returns s as XML text. It also replaces control characters, most of which XML cannot represent.
func escaped(s string) string { return html.EscapeString(printable(s)) }
