package view

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhenAClusterIsRestarting(t *testing.T) {
	t.Parallel()

	voter := func(state State, since uint64) Member { return Member{State: state, Since: since, Voter: true} }
	other := func(state State, since uint64) Member { return Member{State: state, Since: since} }
	diskless := Member{State: Dead, Since: 22, Versions: []Pair{DiskVersion(false)}}

	for name, test := range map[string]struct {
		members    []Member
		restarting bool
	}{
		"one of three voters is back":          {[]Member{voter(Active, 26), voter(Dead, 22), voter(Dead, 23)}, true},
		"two of three voters are back":         {[]Member{voter(Active, 26), voter(Active, 27), voter(Dead, 23)}, false},
		"the only voter is back before others": {[]Member{voter(Active, 26), other(Dead, 22), other(Dead, 23)}, true},
		"all are back, with one voter":         {[]Member{voter(Active, 26), other(Active, 29), other(Active, 30)}, false},
		"the only voter has outlived others":   {[]Member{voter(Active, 4), other(Dead, 22), other(Dead, 23)}, false},
		"the absent silo had no disk":          {[]Member{voter(Active, 26), diskless}, false},
		"there is one silo":                    {[]Member{voter(Active, 26)}, false},
	} {
		table := &Table{Members: test.members}
		require.Equal(t, test.restarting, table.IsRestarting(), name)
	}
}
