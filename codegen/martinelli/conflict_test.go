package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdviceFollowsTheKindOfRefusal(t *testing.T) {
	t.Parallel()
	hints := []string{".Version", "docs/sagas.md", "grain:was", "new field", "migration back", "version control"}

	for refusal, want := range map[string][]string{
		"a.go:1:1: saga buy: version1 was charge and is now charge mail, so what was sent": {".Version", "docs/sagas.md"},
		"a.go:1:1: field Item.Text is gone, so its stored values would not be read":        {"grain:was"},
		"a.go:1:1: field Item.Text was string and is now int, so what was sent":            {"new field"},
		"a.go:1:1: the migration from ItemV1 is gone, so values":                           {"migration back"},
		"a.go:1:1: variable items is global, and other regions would go on writing it":     nil,
		"a.go:1:1: method List.Add took (a, b) and now takes (b, a)":                       nil,
		"silo: this build does not fit. Keep //grain:group as it was":                      nil,
	} {
		advice := (&conflict{error: errors.New(refusal), hasData: true}).advice(false)
		require.Contains(t, advice, "Each error above says how")

		var got []string
		for _, hint := range hints {
			if strings.Contains(advice, hint) {
				got = append(got, hint)
			}
		}
		require.Equal(t, want, got, refusal)
	}
}
