package browser

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// Console returns all lines of the page's console so far, including lines from before a reload. A Go program's standard output
// and standard error are among them.
func (p *Page) Console() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.console)
}

// Errors returns the lines of the console that are errors: calls of console.error, uncaught exceptions, panics of Go programs,
// and a crash of the tab. Failed network requests are not included.
func (p *Page) Errors() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.errors)
}

func (p *Page) handleEvent(m message) {
	var e struct {
		Type             string
		Args             []remoteObject
		ExceptionDetails exception
	}

	_ = json.Unmarshal(m.Params, &e) // other events have other fields
	p.mu.Lock()
	defer p.mu.Unlock()

	switch m.Method {
	case "Page.loadEventFired":
		close(p.loaded)
		p.loaded = make(chan struct{})
	case "Runtime.consoleAPICalled":
		words := make([]string, len(e.Args))
		for i, arg := range e.Args {
			words[i] = arg.String()
		}

		line := strings.Join(words, " ")
		p.appendLine(line, e.Type == "error" || e.Type == "assert" || strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: "))
	case "Runtime.exceptionThrown":
		p.appendLine(e.ExceptionDetails.String(), true)
	case "Inspector.targetCrashed":
		p.appendLine("the tab has crashed", true)
	}
}

func (p *Page) appendLine(line string, isError bool) {
	p.console = append(p.console, line)
	if isError {
		p.errors = append(p.errors, line)
	}
}

// remoteObject is a JavaScript value, as the DevTools protocol describes it.
type remoteObject struct {
	Type, Description, ObjectID string
	Value                       json.RawMessage
}

func (r remoteObject) String() (text string) {
	if r.Type == "string" && json.Unmarshal(r.Value, &text) == nil {
		return text
	}
	return cmp.Or(r.Description, string(r.Value), r.Type)
}

type exception struct {
	Text      string
	Exception remoteObject
}

func (e exception) String() string { return cmp.Or(e.Exception.String(), e.Text) }
