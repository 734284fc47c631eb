package commit

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A new kind of record needs a name or a number. The test looks for both in the source of the engines.
func TestEverythingStoredIsDeclared(t *testing.T) {
	t.Parallel()

	for record := recHead; record < recRegionEnd; record++ {
		isEnd := slices.Contains([]int{recEnd, recRecentDeltasEnd, recDevicesEnd, recTwoPhaseEnd, recTallyEnd}, record)
		isDeclared := slices.ContainsFunc(AllStored, func(s Stored) bool { return slices.Contains(s.Records, record) })
		require.True(t, isDeclared || isEnd || record == recState, "record %d of snapshots", record)
	}

	noRecords := []string{"martinelli.key", "martinelli.restored", "martinelli.cluster"}
	noRecords = append(noRecords, "martinelli.logins", "martinelli.revocations") // global variables, declared with all others
	names := regexp.MustCompile(`"(martinelli\.[a-z-]+)"|= (?:wire\.)?ReminderState \+ (\d+)`)
	kinds := map[string]bool{}
	for _, dir := range []string{"..", "../../cluster", "../../grains"} {
		require.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if filepath.Base(path) == "node_modules" {
				return fs.SkipDir
			}
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || path == "../commit/stored.go" {
				return err
			}

			source, err := os.ReadFile(path)
			for _, found := range names.FindAllStringSubmatch(string(source), -1) {
				if above, _ := strconv.Atoi(found[2]); above > 0 {
					require.True(t, IsDeclared(StateKey{
						Grain: wire.NewID("app.Kind", ""),
						State: wire.ReminderState + uint32(above),
					}, true), "%s in %s", found[0], path)
				} else {
					kinds[found[1]] = true
					if !slices.Contains(noRecords, found[1]) {
						require.True(t, slices.ContainsFunc(AllStored, func(s Stored) bool { return s.Kind == found[1] }),
							"add %s of %s to AllStored", found[1], path)
					}
				}
			}

			return err
		}))
	}

	for _, s := range AllStored {
		require.NotZero(t, s.Erasure, s.Name)
		require.True(t, s.Kind == "" || kinds[s.Kind], "no code stores %s", s.Kind)
	}

	unknown := StateKey{Grain: wire.NewID("martinelli.later", ""), State: wire.PlaceState}
	require.False(t, IsDeclared(unknown, false))
	require.True(t, IsDeclared(unknown, true), "an application's package may have that name")
}

func TestAnErasureDropsTheReasonsOfDenials(t *testing.T) {
	c := newDepot(t)
	const devices = eraseBatchSize + 10
	var denied Change
	for device := range uint64(devices) {
		c.owner = OwnerOf(fmt.Sprint(device))
		denied = c.open(device + 1).add("x")
		denied.Op = nil
		denied.Refusal = CauseDenied
		denied.Reason = "Lovelace may not"
		c.Apply(c.Pos()+1, EncodeEntry(HandIn{Owner: c.owner, Now: c.now, Device: device + 1, Open: denied.Opening.Born, Changes: []Change{denied}}))
	}

	require.Equal(t, devices, bytes.Count(c.written(), []byte("Lovelace")))
	commands := 0
	for from, more := "", true; more; commands++ {
		results, err := DecodeResults(c.Apply(c.Pos()+1, EncodeEntry(Erase{Reasons: true, From: from})))
		require.NoError(t, err)
		from = string(results[0].Reply)
		more = results[0].HasReply
	}

	require.Equal(t, 2, commands)
	require.Zero(t, bytes.Count(c.written(), []byte("Lovelace")))
	told := c.hand(denied).Receipt
	why, _ := told.Refused(1)
	require.Equal(t, CauseDenied, why.Cause, "the device still learns of the denial")
}
