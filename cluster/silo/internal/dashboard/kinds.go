package dashboard

import (
	"maps"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file describes the application, so that the page can build its tables and forms. A records.Form is a type descriptor, from
// which it derives table columns and input fields.

// kind is a grain, a variable, a view, a saga, or a file store.
type kind struct {
	Name string `json:"name"`
	Is   string `json:"is"` // "grain", "variable", "view", "saga" or "files"
	// Key is the type of the keys: "string", or "(string int64)" for a struct. It is empty for a single variable. For a view it
	// is "group" if the rows of one key can be selected.
	Key string `json:"key,omitempty"`
	// Lattice is the type of a variable, such as "Map". HasEntries reports whether GET /entries shows it.
	Lattice    string `json:"lattice,omitempty"`
	HasEntries bool   `json:"hasEntries,omitempty"`
	// States are the tables of GET /rows. A variable without entries has one unnamed table.
	States  []state  `json:"states,omitempty"`
	Methods []method `json:"methods,omitempty"`
	// Data and Signals describe the types of a saga's data and of its signals.
	Data    *records.Form           `json:"data,omitempty"`
	Signals map[string]records.Form `json:"signals,omitempty"`
}

type state struct {
	Name string `json:"name"`
	Is   string `json:"is"` // "txn.State", "grains.State", "grains.Journal" or "variable"
	// Version is the version of the columns. A record with a different version has not been migrated yet.
	Version    uint32 `json:"version"`
	IsEditable bool   `json:"isEditable"`
	records.Form
}

type method struct {
	Name       string       `json:"name"`
	IsIterator bool         `json:"isIterator,omitempty"`
	Args       records.Form `json:"args"`
}

// kinds serves GET /kinds.
func (q *request) kinds() (any, error) {
	catalog, err := q.admin.CatalogWithConstants()
	if err != nil {
		return nil, err
	}

	all := []kind{}
	for _, k := range catalog.Kinds() {
		all = append(all, q.describe(k))
	}

	for _, name := range slices.Sorted(maps.Keys(q.Kinds)) {
		if h := records.HostedAt(q.Engine, name); h != nil && h.Schema.Is == wire.IsView {
			view := kind{Name: name, Is: string(wire.IsView), HasEntries: true}
			if h.Value().Type().Class == transcode.Entry {
				view.Key = "group"
			}
			all = append(all, view)
		}
	}

	return all, nil
}

func (q *request) describe(k *records.Kind) kind {
	d, isFiles := kind{Name: k.Schema.Name, Is: string(k.Schema.Is), Key: k.Schema.Key}, strings.HasPrefix(k.Schema.Name, seam.Prefix)
	if isFiles {
		d.Is = "files"
	}

	for _, p := range k.States() {
		if _, isDeclared := k.Schema.Part(p.PartSchema); p.Type() != nil {
			d.States = append(d.States, state{p.Name, string(p.Is), p.Version(), isDeclared && !isFiles && p.Is != wire.IsJournal, p.Form()})
		}
	}

	switch value := k.Value(); {
	case value == nil || value.Type() == nil:
	case k.Schema.Is == wire.IsSaga:
		d.Data = new(value.Form())
		d.Signals = map[string]records.Form{}
		for _, p := range k.Signals() {
			d.Signals[p.Name] = p.Form()
		}
	default:
		t := value.Type()
		d.Lattice, d.HasEntries = t.Lattice, q.showsEntries(k)
		if t.Lattice == "Register" {
			t = t.Of[0]
		}
		if isEditable := d.Lattice == "Register" && q.Kinds[d.Name].Variable() != nil; !d.HasEntries {
			d.States = []state{{"", records.IsVariable, value.Version(), isEditable, records.FormOf(t).WithConstants(value.Constants)}}
		}
	}

	isLoginKind := d.Name == logins.SubjectKind || d.Name == logins.UserKind // Only package login should call those grains.
	if hosted := q.Calls.Table.Kind(d.Name); q.Changes && !isLoginKind && hosted != nil && hosted.Is == wire.IsGrain {
		for _, m := range hosted.Methods {
			if q.Calls.Serves(d.Name, m.Name) {
				d.Methods = append(d.Methods, method{m.Name, m.Stream, records.FormOf(m.Args)})
			}
		}
	}

	return d
}

// showsEntries reports whether GET /entries shows a variable. That needs the variable's code, so a map or a set that this build
// lacks is shown as a single value.
func (q *request) showsEntries(k *records.Kind) bool {
	return q.Kinds[k.Schema.Name].Variable() != nil && hasEntries(k)
}

func hasEntries(k *records.Kind) bool {
	_, err := k.EntryColumns()
	return err == nil
}
