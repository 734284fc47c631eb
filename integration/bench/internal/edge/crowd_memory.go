package edge

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file measures the memory that the devices of the part crowd cost their silo. A second silo has the same variables and
// no device. The cost is the growth of the first silo since it was empty, less the growth of the second.

// memory is that of a process, in MB of 10⁶ bytes.
type memory struct {
	resident, heap float64
	stacks         float64
	unused         float64 // free places between the objects of the heap
}

func (m memory) minus(o memory) memory {
	return memory{m.resident - o.resident, m.heap - o.heap, m.stacks - o.stacks, m.unused - o.unused}
}

// memoryGrowth compares the devices' silo with another, which has the same variables and never a device.
type memoryGrowth struct {
	table *report.Section
	empty [2]memory // of both, before anything was written

	// The most that was measured:
	devices, total, variables memory
}

// measureEmpty notes the memory of both silos before anything is written, and begins the table.
func (c *crowd) measureEmpty(ctx context.Context) (err error) {
	p := c.plan.crowd
	s := &c.memoryGrowth
	s.empty, err = c.memories(ctx)
	if err != nil {
		return err
	}

	s.table = c.Section(fmt.Sprintf("growth of a silo with %d devices of %d sets each, MB", p.devices, p.keys),
		report.Row{"", "resident: total", "without devices", "the devices", "live heap: total", "without devices", "the devices",
			"the devices' stacks", "their gaps in the heap"},
		fmt.Sprintf("Total is the growth over the empty silo, which had %s MB resident.", report.Number(s.empty[0].resident)),
		"Each row is measured after the silos have collected their garbage and returned its memory.",
		"Without devices is the growth of another silo, which has the same sets and the same ledger. The difference is the devices' cost.")

	return nil
}

// measureMemory adds a row with the growth of both silos, and updates the greatest figures.
func (c *crowd) measureMemory(ctx context.Context, when string) error {
	now, err := c.memories(ctx)
	if err != nil {
		return err
	}

	s := &c.memoryGrowth
	total := now[0].minus(s.empty[0])
	variables := now[1].minus(s.empty[1])
	devices := total.minus(variables)
	for most, m := range map[*memory]memory{&s.total: total, &s.variables: variables, &s.devices: devices} {
		most.resident = max(most.resident, m.resident)
		most.heap = max(most.heap, m.heap)
	}

	row := report.Row{when}
	for _, mb := range []float64{
		total.resident, variables.resident, devices.resident, total.heap, variables.heap, devices.heap, devices.stacks, devices.unused,
	} {
		row = append(row, report.Number(mb))
	}

	s.table.Rows = append(s.table.Rows, row)
	return nil
}

func (c *crowd) reportMemory(name string) {
	s := &c.memoryGrowth
	c.Figure(name+"resident over a silo with their sets and no device, MB (goal: 100)", s.devices.resident)
	c.Figure(name+"live heap over that silo, MB", s.devices.heap)
	c.Figure(name+"resident over an empty silo, MB", s.total.resident)
	c.Figure(name+"live heap over an empty silo, MB", s.total.heap)
	c.Figure(name+"their sets alone, resident, MB", s.variables.resident)

	for i, which := range []string{"the silo", "the silo without devices"} {
		_, mib := c.silos.Silos[i].Memory()
		c.Figure(name+"peak resident set of "+which+", with garbage, MB", mib*(1<<20)/1e6)
	}
}

// memories returns the memory of the devices' silo, and of the other.
func (c *crowd) memories(ctx context.Context) (both [2]memory, err error) {
	for i, profile := range []string{filepath.Join(c.Results, "edge-heap.pprof"), filepath.Join(c.Dir, "other.pprof")} {
		both[i], err = memoryOf(ctx, c.silos.Silos[i], profile)
		if err != nil {
			break
		}
	}

	return both, err
}

// memoryOf has a silo collect its garbage and write a heap profile, and returns its memory then.
func memoryOf(ctx context.Context, silo *child.Process, profile string) (m memory, err error) {
	mb := func(r siloRequest) float64 {
		bytes, failed := ask(ctx, silo, r)
		err = errors.Join(err, failed)
		return float64(bytes) / 1e6
	}

	m.heap = mb(siloRequest{Heap: profile})
	mib, _ := silo.Memory()
	m.resident = mib * (1 << 20) / 1e6
	m.stacks = mb(siloRequest{Metric: "/memory/classes/heap/stacks:bytes"})
	m.unused = mb(siloRequest{Metric: "/memory/classes/heap/unused:bytes"})

	if err == nil && mib == 0 {
		err = errors.New("this system does not tell the resident set of a process")
	}

	return m, err
}
