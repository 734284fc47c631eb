package silo

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/files"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
)

// This file describes an incarnation to the cluster during its start: its number, which the data directory remembers, and
// its view.Member. The member's versions are name-value pairs by which other silos learn its settings and what its build can
// do.

// hosted lists the kinds that have slots here: grains, processes and operators. Grains that are placed by a label which
// this silo does not have are in lacking, by that label.
func (s *run) hosted() (names []string, lacking map[string][]string) {
	names = []string{dataflow.NodeKind}
	lacking = map[string][]string{}
	for name, k := range s.silo.kinds {
		switch g := k.Grain(); {
		case g != nil && g.Label != "" && !s.config.hasLabel(g.Label):
			lacking[g.Label] = append(lacking[g.Label], name)
		case g != nil || k.Process() != nil:
			names = append(names, name)
		}
	}

	return names, lacking
}

// hasLabel says whether this silo has a label, which is a name, or name=value.
func (c Config) hasLabel(label string) bool {
	name, value, exact := strings.Cut(label, "=")
	own, has := c.Labels[name]
	return has && (!exact || own == value)
}

// asMember describes this incarnation for its request to join. A member can show only view.MaxVersions pairs, and the rest
// is cut off. So the order matters: pairs that others rely on come first.
func (s *run) asMember() view.Member {
	kinds, lacking := s.hosted()
	m := view.Member{
		Run: view.Run{ID: s.self.ID, Incarnation: s.self.Incarnation}, Addr: s.self.Addr, Kinds: kinds,
		Versions: []view.Pair{
			{Name: versions.SettingKinds, Value: versions.KindsHash(versions.KindNames(s.silo.kinds))},
			{Name: versions.SettingMessage, Value: strconv.Itoa(s.config.MaxMessage)},
			{Name: view.BuildVersion, Value: versions.Module()},
			view.FormatVersion(),
			builds.Shown,
			view.ZoneVersion(s.config.Zone, s.config.LeaderZone),
			view.DiskVersion(s.config.DataDir != ""),
		},
	}

	if s.config.DistantZones { // early, so that it is never cut off: safety rests on it
		m.Versions = append(m.Versions, view.DistantVersion(s.config.Lease))
	}
	if s.config.FixedPlacement {
		m.Versions = append(m.Versions, view.FixedVersion())
	}

	m.Versions = append(m.Versions, ledgersOf(s.self.Store).Versions()...)
	m.Versions = append(m.Versions, reminder.CronVersion)
	if files.StoreIn(s.silo.kinds) != nil {
		m.Versions = append(m.Versions, files.Version)
	}
	if !s.silo.accounts.IsZero() {
		m.Versions = append(m.Versions, s.silo.accounts.Version())
	}
	if s.config.BalanceEvery > 0 {
		m.Versions = append(m.Versions, view.BalanceVersion())
	}

	m.Versions = append(m.Versions, view.GroupingVersions(s.silo.kinds)...)
	m.Versions = append(m.Versions, view.GatherVersions(s.silo.kinds)...)
	m.Versions = append(m.Versions, versions.OfVariables(s.silo.kinds)...)
	m.Versions = append(m.Versions, versions.OfFields(s.silo.kinds)...)

	// The last incarnation is proven dead, so the others need not wait for its lease.
	if s.self.Outlived != 0 {
		m.Versions = append(m.Versions, view.OutlivedVersion(s.self.Outlived))
	}

	m.Versions = append(m.Versions, view.LackingVersions(lacking)...)
	m.Versions = m.Versions[:min(len(m.Versions), view.MaxVersions)] // the last ones only save time, or make errors clearer

	for name, value := range s.config.Labels {
		m.Labels = append(m.Labels, view.Pair{Name: name, Value: value})
	}

	return m
}

// mintIncarnation returns the number of this incarnation, and that of the one before or 0. The number is greater than all
// earlier ones of the directory, also if the clock was set back: other silos ignore incarnations that are not newer.
func (c Config) mintIncarnation(now time.Time) (last, next uint64, err error) {
	last = c.Memory.incarnation
	file := c.on().PathJoin(c.DataDir, "incarnation")
	if c.DataDir != "" {
		last, err = lastIncarnation(c.on(), file)
		if err != nil {
			return 0, 0, fmt.Errorf("the number of the last incarnation cannot be read: %w", consensus.DiskError(c.DataDir, err))
		}
	}

	next = max(uint64(now.UnixNano()), last+1)
	c.Memory.incarnation = next
	if c.DataDir == "" {
		return last, next, nil
	}
	if err := disk.Replace(c.on(), file, []byte(strconv.FormatUint(next, 10)+"\n")); err != nil {
		return 0, 0, fmt.Errorf("the number of this incarnation cannot be written: %w", consensus.DiskError(c.DataDir, err))
	}

	return last, next, nil
}

// lastIncarnation returns the number of the last incarnation, or a greater one. The first release could leave an empty file,
// or a part of the number, when the power was cut. The number was the time of that start, so the file's own time stands in
// for it.
func lastIncarnation(on disk.FS, file string) (uint64, error) {
	b, err := disk.Read(on, file, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if last, err := strconv.ParseUint(strings.TrimSuffix(string(b), "\n"), 10, 64); err == nil && len(b) == incarnationSize {
		return last, nil
	}

	info, err := on.Stat(file)
	if err != nil {
		return 0, err
	}

	return uint64(info.ModTime().Add(time.Second).UnixNano()), nil // files are dated by a clock that is a little late
}

// incarnationSize is the length of the file: 19 digits until the year 2286, and a line's end.
const incarnationSize = 20
