package main

import (
	"cmp"
	"math"
	"slices"
)

// This file positions the boxes and edges that drawFlow (flow_svg.go) draws. The caller adds a cell for each node in its column,
// connects the cells, and calls computePositions. computePositions sweeps over the columns a few times, and moves each cell
// towards its neighbours, so that edges are short and seldom cross.

// layout places a graph in columns, after Sugiyama, Tagawa and Toda (1981). An edge has a cell in each column that it
// crosses, so it runs through no node and no label.
type layout struct{ columns [][]*cell }

// cell is the space reserved for a node, for the label of an edge, or for an edge that passes through a column. All lengths are
// in pixels.
type cell struct {
	column        int
	width, height int     // computePositions widens it to its column
	x, y          int     // the middle of its left side
	left, right   []*cell // its neighbours along edges
}

const (
	columnGap = 36
	rowGap    = 14
	sweeps    = 4
)

func (l *layout) add(column, width, height int) *cell {
	for len(l.columns) <= column {
		l.columns = append(l.columns, nil)
	}

	c := &cell{column: column, width: width, height: height}
	l.columns[column] = append(l.columns[column], c)
	return c
}

// connect returns the cells along an edge, including both ends. The second cell has the given size, and holds the label.
func (l *layout) connect(from, to *cell, width, height int) []*cell {
	path := []*cell{from, l.add(from.column+1, width, height)}
	for column := from.column + 2; column < to.column; column++ {
		path = append(path, l.add(column, 0, 0))
	}

	path = append(path, to)
	for i, c := range path[1:] {
		path[i].right, c.left = append(path[i].right, c), append(c.left, path[i])
	}

	return path
}

// computePositions positions all cells, starting at (0, 0), and returns the total size.
func (l *layout) computePositions() (width, height int) {
	for range sweeps {
		for _, column := range slices.Backward(l.columns) {
			align(column, func(c *cell) []*cell { return c.right })
		}

		for _, column := range l.columns {
			align(column, func(c *cell) []*cell { return c.left })
		}
	}

	top, x := math.MaxInt, 0
	for _, c := range slices.Concat(l.columns...) {
		top = min(top, c.y-c.height/2)
	}

	for _, column := range l.columns {
		for _, c := range column {
			width = max(width, x+c.width)
		}

		for _, c := range column {
			c.x = x
			c.y = c.y - top
			c.width = width - x
			height = max(height, c.y+c.height/2)
		}

		x = width + columnGap
	}

	return width, height
}

// align moves each cell of a column as near to the mean height of its neighbours as the other cells allow.
func align(column []*cell, neighbours func(*cell) []*cell) {
	for _, c := range column {
		if all := neighbours(c); len(all) > 0 {
			sum := 0
			for _, n := range all {
				sum += n.y
			}
			c.y = sum / len(all)
		}
	}

	slices.SortStableFunc(column, func(a, b *cell) int { return cmp.Compare(a.y, b.y) })

	// Stack the cells tightly. Cells that would overlap form a group, which shifts by the mean of their preferred shifts.
	type group struct{ cells, shifts int }
	var groups []group
	stacked := 0
	for _, c := range column {
		y := stacked + c.height/2
		b := group{1, c.y - y}
		c.y = y
		stacked = stacked + c.height + rowGap

		for n := len(groups) - 1; n >= 0 && groups[n].shifts/groups[n].cells > b.shifts/b.cells; n-- {
			b = group{b.cells + groups[n].cells, b.shifts + groups[n].shifts}
			groups = groups[:n]
		}

		groups = append(groups, b)
	}

	for _, b := range groups {
		for _, c := range column[:b.cells] {
			c.y += b.shifts / b.cells
		}
		column = column[b.cells:]
	}
}
