package pairs_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	club "github.com/martinelli-go/martinelli/integration/internal/club/v1"
)

// features has the fields that belong to each. A field is a state of that name, unless it is the variable or the stream.
var features = map[string][]string{
	"states in the ledger": {"profile"}, "states at a provider": {"item"}, "expiry": {"code", "login"}, "journals": {"diary"}, "indexes": {"listed"},
	"variables": {"tags"}, "sagas": {"welcomed"}, "reminders": {"rung"}, "events": {"letter"},
}

// imported are the fields that an export and an import copy.
var imported = []string{"profile", "listed", "code", "item", "login", "letter"}

func isAtProvider(field string) bool { return field == "item" || field == "login" }

// slack is by how much what is due may be late: a silo may be down, and a run may wait for its build.
const slack = 90 * time.Second

// value is what a field has, and what it changes to by itself.
type value struct {
	now, then string
	at        time.Time // zero if it does not change
	// late says that the change may be later than slack. Only the second build makes the runs that it has begun or moved.
	late bool
}

// person is the plain model of all fields of one key.
type person map[string]value

func (p person) write(field, name string) {
	switch old := p[field]; field {
	case "code", "login":
		p[field] = value{now: name, at: time.Now().Add(club.Lasts)}
	case "rung":
		p[field] = value{then: "yes", at: time.Now().Add(club.Pause)}
	case "welcomed":
		if old.at.IsZero() { // a run starts once
			p[field] = value{then: name, at: time.Now().Add(club.Wait)}
		}
	case "diary":
		p[field] = value{now: strings.TrimPrefix(old.now+","+name, ",")}
	case "tags":
		p[field] = value{now: strings.Join(slices.Sorted(slices.Values(strings.Split(strings.TrimPrefix(old.now+","+name, ","), ","))), ",")}
	default:
		p[field] = value{now: name}
	}
}

// has reports whether a feature holds something now, or has something to do.
func (p person) has(feature string) bool {
	return !slices.ContainsFunc(features[feature], func(field string) bool {
		v := p[field]
		return v.now == "" && v.at.IsZero() || !v.at.IsZero() && time.Now().After(v.at)
	})
}

// allows reports whether a reader that began at some time may have found a text in a field.
func (p person) allows(field, found string, began time.Time) bool {
	v := p[field]
	if field == "index" {
		return p["listed"].now == "" && found == "" || found == fmt.Sprint(len(p["listed"].now))
	}

	before := v.at.IsZero() || v.late || began.Before(v.at.Add(slack))
	after := !v.at.IsZero() && !time.Now().Before(v.at.Add(-time.Second))
	return before && found == v.now || after && found == v.then
}

// model has the persons by their keys.
type model map[string]person

func (m model) clone() model {
	all := model{}
	for key, p := range m {
		all[key] = maps.Clone(p)
	}
	return all
}
