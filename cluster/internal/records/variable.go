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

// This file shows variables as JSON, through package front. For a put, it reads the JSON of a set, a map or a register into
// a contents, and lists the changes that turn the present contents into that (see Hosted.Judge).

// ShowVariable returns a variable of which replicas have some states. Only a silo can convert migrated values. So all values are
// shown in the latest version that each of them has.
func (c *Catalog) ShowVariable(id wire.ID, states ...[]byte) []Record {
	r := Record{Kind: id.Kind(), Key: id.Key(), Is: IsVariable}
	p := c.partOf(id.Kind(), isValue)
	shown, version, err := p.showVariable(states)
	if err == nil {
		r = p.withVariable(r, shown, version)
		if version < p.Version() {
			r.Problem = fmt.Sprintf("only a silo converts values, so all are shown in version %d: "+
				"export from a cluster that has the variable, or has restored the backup", version)
		}

		return []Record{r}
	}

	all := make([]Record, len(states)) // each state is shown by itself, because only the application's type can join them
	for i, state := range states {
		all[i] = r.with(nil, err, state)
	}

	return all
}

// ShowVariable is that of the catalog, but has a silo convert the values if they need it.
func (d Reader) ShowVariable(ctx context.Context, id wire.ID, states ...[]byte) ([]Record, error) {
	all := d.Catalog.ShowVariable(id, states...)
	p := d.Catalog.partOf(id.Kind(), isValue)

	// A record with both a value and a problem has values of an earlier version. A silo can convert those if its build has
	// the kind.
	if len(all) == 0 || all[0].Value == nil || all[0].Problem == "" || !d.Catalog.kinds[id.Kind()].running {
		return all, nil
	}

	reply, err := d.show(ctx, Show{Kind: id.Kind(), Version: p.Version(), States: states})
	all[0] = p.withVariable(all[0], reply.Shown, p.Version())
	all[0].Problem = reply.Problem

	return all, err
}

func isValue(p *Part) bool { return p.Is == wire.IsValue }

// showVariable shows all values in the oldest of their versions. It tries the present version, notes the version of each
// value meanwhile, and tries again if one is older.
func (p *Part) showVariable(states [][]byte) (shown []byte, version uint32, err error) {
	if p == nil {
		return nil, 0, errNoSchema
	}

	oldest := p.Version()
	noting := &wire.VariableValues{Recode: func(stored []byte) ([]byte, error) {
		oldest = min(oldest, wire.VersionOf(stored))
		return stored, nil
	}}

	for version != oldest {
		version = oldest
		shown, err = front.Show(p.types[version].Through(noting), states...)
	}

	return shown, version, err
}

func (p *Part) withVariable(r Record, shown []byte, version uint32) Record {
	r.Value = shown
	if p.isCorrectable() {
		r.Tag = variableTag(shown)
	}
	if r.Tag != "" || p.Version() > 1 {
		r.Version = version
	}

	return r
}

// variableTag is made of the JSON, because replicas that show the same may have other states.
func variableTag(shown []byte) string {
	if string(shown) == "[]" || string(shown) == "null" {
		return Absent
	}
	return TagOf(shown)
}

// isCorrectable says whether the part is a variable that can be put.
func (p *Part) isCorrectable() bool {
	return isValue(p) && slices.Contains([]string{"Set", "RWSet", "GSet", "Map", "Register", "MVRegister"}, p.types[p.Version()].Lattice)
}

// contents is a set, a map or a register as JSON, in the form that silos write. An element of a set, or a value of a
// multi-value register, is a key without a value. A register has its value under "".
type contents struct {
	of    map[string]string
	lacks string // as in Encoded
}

// readContents reads the JSON of a variable of the type given, and returns it as that of the type own.
func readContents(given, own *transcode.Type, json []byte) (c contents, err error) {
	c.of = map[string]string{}
	if given.Lattice == "Register" {
		if string(bytes.TrimSpace(json)) != "null" || given.Of[0].Nullable() {
			c.of[""], err = c.rewrite(given.Of[0], own.Of[0], "value", json)
		}
		return c, err
	}

	n := 0
	err = transcode.Elements(json, func(element []byte) (err error) {
		path, value := fmt.Sprintf("value[%d]", n), ""
		n++
		if given.Lattice == "Map" {
			var ofValue []byte
			element, ofValue, err = splitEntry(path, element)
			if err != nil {
				return err
			}

			value, err = c.rewrite(given.Of[1], own.Of[1], path+".value", ofValue)
			if err != nil {
				return err
			}

			path += ".key"
		}

		key, err := c.rewrite(given.Of[0], own.Of[0], path, element)
		if _, twice := c.of[key]; twice && given.Lattice == "Map" {
			return fmt.Errorf("%s: %.100s is there twice", path, key)
		}

		c.of[key] = value
		return err
	})

	return c, err
}

// rewrite returns the JSON of a key, an element or a value in the form that silos write. It notes what the JSON lacks.
func (c *contents) rewrite(given, own *transcode.Type, path string, json []byte) (string, error) {
	encoded, err := given.FromJSON(nil, json, transcode.Options{Path: path, MaxSize: MostJSON, MaxDepth: 4000})
	if err != nil {
		return "", err
	}

	c.lacks = cmp.Or(c.lacks, lacks(given, json))
	shown, err := own.ToJSON(nil, encoded)
	return string(shown), err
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

// difference returns the changes that turn the contents into others. It touches nothing that stays. Removals come last, so
// a correction that stops halfway has lost nothing.
func (c contents) difference(lattice string, to contents) (all []change, _ error) {
	if lattice == "Register" || lattice == "MVRegister" {
		if len(to.of) != 1 {
			return nil, errOneValue
		}
		key := slices.Collect(maps.Keys(to.of))[0]
		return []change{{key: cmp.Or(key, to.of[key])}}, nil
	}

	for _, key := range slices.Sorted(maps.Keys(to.of)) {
		if value, held := c.of[key]; !held || value != to.of[key] {
			all = append(all, change{key: key, value: to.of[key]})
		}
	}

	for _, key := range slices.Sorted(maps.Keys(c.of)) {
		if _, stays := to.of[key]; stays {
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
