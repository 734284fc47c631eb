package records

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file renders variables as JSON, through package front. For a put (an administrator's replacement of the value), it parses
// the JSON of a set, a map or a register into the type contents, and lists the changes that turn the current contents into the new
// ones (see Hosted.Judge).

// ShowVariable returns the record of a variable, given the states of its replicas. Only a silo can convert migrated values. So
// all values are rendered in the latest version that every one of them has.
func (c *Catalog) ShowVariable(id wire.ID, states ...[]byte) []Record {
	r := Record{Kind: id.Kind(), Key: id.Key(), Is: IsVariable}
	p := c.partOf(id.Kind(), isValue)
	rendered, version, err := p.renderVariable(states)
	if err == nil {
		r = p.withVariable(r, rendered, version)
		if version < p.Version() {
			r.Problem = fmt.Sprintf("only a silo converts values, so all are shown in version %d: "+
				"export from a cluster that has the variable, or has restored the backup", version)
		}

		return []Record{r}
	}

	all := make([]Record, len(states)) // each state is rendered by itself, because only the application's type can join them
	for i, state := range states {
		all[i] = r.withValue(nil, err, state)
	}

	return all
}

// ShowVariable is like Catalog.ShowVariable, but asks a silo to convert the values if necessary.
func (d Reader) ShowVariable(ctx context.Context, id wire.ID, states ...[]byte) ([]Record, error) {
	all := d.Catalog.ShowVariable(id, states...)
	p := d.Catalog.partOf(id.Kind(), isValue)

	// A record with both a value and a problem has values of a version older than the current one. A silo can convert those if
	// its build has the kind.
	if len(all) == 0 || all[0].Value == nil || all[0].Problem == "" || !d.Catalog.kinds[id.Kind()].running {
		return all, nil
	}

	reply, err := d.requestJSON(ctx, Show{Kind: id.Kind(), Version: p.Version(), States: states})
	all[0] = p.withVariable(all[0], reply.Shown, p.Version())
	all[0].Problem = reply.Problem

	return all, err
}

func isValue(p *Part) bool { return p.Is == wire.IsValue }

// renderVariable renders all values in the oldest of their versions. It tries the current version first, records the version of
// each value along the way, and starts again if a value is older. Type.Through returns a type that passes each stored value to
// Recode.
func (p *Part) renderVariable(states [][]byte) (rendered []byte, version uint32, err error) {
	if p == nil {
		return nil, 0, errNoSchema
	}

	oldest := p.Version()
	recorder := &wire.VariableValues{Recode: func(stored []byte) ([]byte, error) {
		oldest = min(oldest, wire.VersionOf(stored))
		return stored, nil
	}}

	for version != oldest {
		version = oldest
		rendered, err = front.Show(p.types[version].Through(recorder), states...)
	}

	return rendered, version, err
}

func (p *Part) withVariable(r Record, rendered []byte, version uint32) Record {
	r.Value = rendered
	if p.canBePut() {
		r.Tag = variableTag(rendered)
	}
	if r.Tag != "" || p.Version() > 1 {
		r.Version = version
	}

	return r
}

// variableTag returns the tag of a variable, which works like an ETag. It hashes the JSON, because replicas with the same JSON may
// have different states.
func variableTag(rendered []byte) string {
	if string(rendered) == "[]" || string(rendered) == "null" {
		return Absent
	}
	return TagOf(rendered)
}

// canBePut reports whether the part is a variable that can be put.
func (p *Part) canBePut() bool {
	return isValue(p) && slices.Contains([]string{"Set", "RWSet", "GSet", "Map", "Register", "MVRegister"}, p.types[p.Version()].Lattice)
}

// contents is a set, a map or a register as JSON, in the form that silos write. An element of a set, or a value of a
// multi-value register, is a key without a value. A register has its value under "".
type contents struct {
	entries map[string]string
	missing string // the fields that the JSON omits: see Encoded.Lacks
}

// readContents parses the JSON of a variable as inputType, and returns it in the JSON form of varType.
func readContents(inputType, varType *transcode.Type, json []byte) (c contents, err error) {
	c.entries = map[string]string{}
	if inputType.Lattice == "Register" {
		if string(bytes.TrimSpace(json)) != "null" || inputType.Of[0].Nullable() {
			c.entries[""], err = c.rewrite(inputType.Of[0], varType.Of[0], "value", json)
		}
		return c, err
	}

	n := 0
	err = transcode.Elements(json, func(element []byte) (err error) {
		path, value := fmt.Sprintf("value[%d]", n), ""
		n++
		if inputType.Lattice == "Map" {
			var valueJSON []byte
			element, valueJSON, err = splitEntry(path, element)
			if err != nil {
				return err
			}

			value, err = c.rewrite(inputType.Of[1], varType.Of[1], path+".value", valueJSON)
			if err != nil {
				return err
			}

			path += ".key"
		}

		key, err := c.rewrite(inputType.Of[0], varType.Of[0], path, element)
		if _, duplicate := c.entries[key]; duplicate && inputType.Lattice == "Map" {
			return fmt.Errorf("%s: %.100s is there twice", path, key)
		}

		c.entries[key] = value
		return err
	})

	return c, err
}

// rewrite returns the JSON of a key, an element or a value in the form that silos write. It records what the JSON lacks.
func (c *contents) rewrite(inputType, varType *transcode.Type, path string, json []byte) (string, error) {
	encoded, err := inputType.FromJSON(nil, json, transcode.Options{Path: path, MaxSize: MostJSON, MaxDepth: 4000})
	if err != nil {
		return "", err
	}

	c.missing = cmp.Or(c.missing, missingPaths(inputType, json))
	rendered, err := varType.ToJSON(nil, encoded)
	return string(rendered), err
}

func splitEntry(path string, json []byte) (key, value []byte, err error) {
	members := 0
	err = transcode.Members(json, func(name string, member []byte) error {
		members++
		if name == "key" {
			key = member
		} else if name == "value" {
			value = member
		}

		return nil
	})
	if err != nil || members != 2 || key == nil || value == nil {
		return nil, nil, fmt.Errorf(`%s: an entry of a map is {"key": …, "value": …}`, path)
	}

	return key, value, nil
}

var errOneValue = errors.New("a write of a register leaves exactly one value: give one")

// difference returns the changes that turn c into target. It does not touch unchanged entries. Removals come last, so a put that
// stops halfway has lost nothing.
func (c contents) difference(lattice string, target contents) (all []change, _ error) {
	if lattice == "Register" || lattice == "MVRegister" {
		if len(target.entries) != 1 {
			return nil, errOneValue
		}
		key := slices.Collect(maps.Keys(target.entries))[0]
		return []change{{key: cmp.Or(key, target.entries[key])}}, nil
	}

	for _, key := range slices.Sorted(maps.Keys(target.entries)) {
		if value, found := c.entries[key]; !found || value != target.entries[key] {
			all = append(all, change{key: key, value: target.entries[key]})
		}
	}

	for _, key := range slices.Sorted(maps.Keys(c.entries)) {
		if _, inTarget := target.entries[key]; inTarget {
			continue
		}
		if lattice == "GSet" {
			return nil, fmt.Errorf("the set only grows, and the JSON lacks its element %.100s", key)
		}

		all = append(all, change{key: key, removes: true})
	}

	return all, nil
}

func array(elements [][]byte) []byte {
	return slices.Concat([]byte("["), bytes.Join(elements, []byte(",")), []byte("]"))
}
