package program

import (
	"fmt"
	"strings"
)

// printedAttempts is how many executions of one body are printed. They are the last ones.
const printedAttempts = 3

// Kind names the step's operation and form.
func (s *Step) Kind() string { return strings.TrimSpace(string(s.Op) + " " + string(s.Form)) }

// String describes the step without its body.
func (s *Step) String() string {
	text := fmt.Sprintf("#%d %s", s.ID, s.Kind())
	if s.HasTarget() {
		text += fmt.Sprintf(" g%d", s.Grain)
	}
	if s.Options != 0 {
		text += " (" + strings.Join(namesOf(uint32(s.Options), optionNames), ", ") + ")"
	}

	return text
}

// String prints the program as indented steps.
func (p *Program) String() string { return p.Annotate(&Trace{}, nil) }

// Annotate prints the program with the results of a trace. Notes are printed below the steps to whose records they belong.
func (p *Program) Annotate(trace *Trace, notes map[*Record][]string) string {
	out := &printer{notes: notes}
	out.sequence(0, p.Steps, trace.Main)

	for i, grain := range p.Grains {
		if grain.Shared {
			out.line(0, "g%d is shared between threads", i)
		}
		if grain.OnlyStates {
			out.line(0, "g%d has only a txn.State", i)
		}

		name := "OnActivate"
		if grain.Fragile {
			name = "OnActivate, which returns its error"
		}
		out.hook(i, name, grain.OnActivate, trace.OnActivate[i])
		out.hook(i, "OnDeactivate", grain.OnDeactivate, trace.OnDeactivate[i])
	}

	return out.text.String()
}

type printer struct {
	text  strings.Builder
	notes map[*Record][]string
}

func (p *printer) line(depth int, format string, arguments ...any) {
	p.text.WriteString(strings.Repeat("    ", depth))
	fmt.Fprintf(&p.text, format, arguments...)
	p.text.WriteByte('\n')
}

func (p *printer) hook(grain int, name string, steps []Step, execution *Execution) {
	if len(steps) > 0 {
		p.line(0, "g%d.%s:", grain, name)
		p.sequence(1, steps, execution)
	}
}

// sequence prints steps. The execution is nil if they have not run.
func (p *printer) sequence(depth int, steps []Step, execution *Execution) {
	for i := range steps {
		step := &steps[i]
		record := execution.RecordOf(step)
		if record == nil {
			p.line(depth, "%v", step)
			p.sequence(depth+1, step.Body, nil)
			continue
		}

		p.line(depth, "%v  =>  %v", step, record)
		for _, note := range p.notes[record] {
			p.line(depth, "^^^ %s", note)
		}
		p.body(depth+1, step, record.Executions)
	}
}

func (p *printer) body(depth int, step *Step, executions []*Execution) {
	switch len(executions) {
	case 0:
		p.sequence(depth, step.Body, nil)
	case 1:
		p.sequence(depth, step.Body, executions[0])
	default:
		for i := max(0, len(executions)-printedAttempts); i < len(executions); i++ {
			p.line(depth, "execution %d:", i+1)
			p.sequence(depth+1, step.Body, executions[i])
		}
	}
}

// RecordOf returns the record of a step, or nil if the execution is nil or has not reached the step.
func (e *Execution) RecordOf(step *Step) *Record {
	if e == nil {
		return nil
	}

	for _, record := range e.Records {
		if record.Step == step.ID {
			return record
		}
	}

	return nil
}

// String describes the result of a step.
func (r *Record) String() string {
	if !r.Done {
		return "never returned"
	}

	text := r.Outcome.String()
	if r.Value != "" {
		text += ", " + r.Value
	}

	switch {
	case r.Late:
		text += " [began after the deadline]"
	case r.Expired:
		text += " [the deadline passed]"
	}

	return text
}
