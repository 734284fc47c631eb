package program

import (
	"cmp"
	"slices"
)

// Shrink returns the smallest failing program that it reaches from p by repeated simplification. firstFailing returns the
// index of the first program that still fails, or -1. It gets all candidates of a round, so that they can share a cluster.
func Shrink(p *Program, firstFailing func([]*Program) int) *Program {
	for {
		candidates := p.simplifications()
		if len(candidates) == 0 {
			return p
		}

		failing := firstFailing(candidates)
		if failing < 0 {
			return p
		}
		p = candidates[failing]
	}
}

// simplifications returns the valid programs that are one change simpler than p, the smallest first.
func (p *Program) simplifications() []*Program {
	var all []*Program
	offer := func(change func(*Program)) {
		candidate := p.clone()
		change(candidate)
		candidate.dropUnusedHooks()
		if candidate.size() < p.size() && candidate.IsValid() {
			all = append(all, candidate)
		}
	}

	for n, sequence := range p.sequences() {
		for i, step := range *sequence {
			for _, replacement := range step.replacements() {
				offer(func(c *Program) {
					steps := c.sequences()[n]
					*steps = slices.Replace(*steps, i, i+1, cloneSteps(replacement)...)
				})
			}

			offer(func(c *Program) { *c.sequences()[n] = cloneSteps([]Step{step}) })
			offer(func(c *Program) { c.Steps = cloneSteps([]Step{step}) })
		}
	}

	for i := range p.Grains {
		offer(func(c *Program) { c.Grains[i].Shared = false })
		offer(func(c *Program) { c.Grains[i].Fragile = false })
		offer(func(c *Program) { c.Grains[i].OnlyStates = false })
	}

	slices.SortStableFunc(all, func(a, b *Program) int { return cmp.Compare(a.size(), b.size()) })

	return all
}

// replacements returns the sequences that could stand in the place of a step.
func (s Step) replacements() [][]Step {
	all := [][]Step{nil}
	if len(s.Body) > 0 {
		all = append(all, s.Body)
	}

	for bit := range optionNames {
		if s.Has(1 << bit) {
			simpler := s
			simpler.Options &^= 1 << bit
			all = append(all, []Step{simpler})
		}
	}

	if !s.hasSimplestForm() {
		simpler := s
		simpler.Form = simplestForms[s.Op]
		all = append(all, []Step{simpler})
	}

	return all
}

var simplestForms = map[Op]Form{Call: Plain, Transaction: Atomic, Sleep: Short, Fail: OwnSentinel}

func (s *Step) hasSimplestForm() bool {
	simplest, ok := simplestForms[s.Op]
	return !ok || s.Form == simplest
}

func (p *Program) dropUnusedHooks() {
	used := map[int]bool{}
	for step := range p.All() {
		if step.HasTarget() {
			used[step.Grain] = true
		}
	}

	for i := range p.Grains {
		if !used[i] {
			p.Grains[i] = Grain{}
		}
	}
}

// size is what shrinking reduces.
func (p *Program) size() int {
	size := 0
	for step := range p.All() {
		size += 10 + len(namesOf(uint32(step.Options), optionNames))
		if !step.hasSimplestForm() {
			size++
		}
	}

	for _, grain := range p.Grains {
		if grain.Shared {
			size++
		}
		if grain.Fragile {
			size++
		}
		if grain.OnlyStates {
			size++
		}
	}

	return size
}
