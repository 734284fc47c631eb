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
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
)

// This file describes an incarnation to the cluster at startup: its number, which the data directory remembers, and its
// view.Member. The member's Versions are not release numbers, but name-value pairs by which other silos learn its settings and
// what its build can do.

// hostedKinds lists the kinds that have slots on this silo: grains, processes and operators. Grains that are placed by a label
// which this silo does not have are returned in lacking, keyed by that label.
func (s *run) hostedKinds() (names []string, lacking map[string][]string) {
	names = []string{flowhost.NodeKind}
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

// hasLabel reports whether this silo has a label, which is a name, or name=value.
func (c Config) hasLabel(label string) bool {
	name, value, exact := strings.Cut(label, "=")
	ownValue, found := c.Labels[name]
	return found && (!exact || ownValue == value)
}

// asMember describes this incarnation for its request to join. A member can publish only view.MaxVersions pairs, and the rest is
// truncated. So the order matters: pairs that other silos rely on come first.
func (s *run) asMember() view.Member {
	kinds, lacking := s.hostedKinds()
	m := view.Member{
		Run: view.Run{ID: s.self.ID, Incarnation: s.self.Incarnation}, Addr: s.self.Addr, Kinds: kinds,
		Versions: []view.Pair{
			{Name: versions.SettingKinds, Value: versions.KindsHash(versions.KindNames(s.silo.kinds))},
			{Name: versions.SettingMessage, Value: strconv.Itoa(s.config.MaxMessage)},
			{Name: view.BuildVersion, Value: versions.Module()},
			view.FormatVersion(),
			builds.Shown, // this silo adds its build to the cluster's record of schemas
			view.ZoneVersion(s.config.Zone, s.config.LeaderZone),
			view.DiskVersion(s.config.DataDir != ""),
		},
	}

	if s.config.DistantZones { // early, so that it is never truncated: safety depends on it
		m.Versions = append(m.Versions, view.DistantVersion(s.config.Lease))
	}
	if s.config.FixedPlacement {
		m.Versions = append(m.Versions, view.FixedVersion())
	}

	m.Versions = append(m.Versions, ledgerLayoutOf(s.self.Store).Versions()...)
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
	m.Versions = append(m.Versions, view.GatherVersions(s.silo.kinds)...) // the kinds that are placed with their ledgers
	m.Versions = append(m.Versions, versions.OfVariables(s.silo.kinds)...)
	m.Versions = append(m.Versions, versions.OfFields(s.silo.kinds)...)

	// The previous incarnation is proven dead, so the others need not wait for its lease.
	if s.self.Outlived != 0 {
		m.Versions = append(m.Versions, view.OutlivedVersion(s.self.Outlived))
	}

	m.Versions = append(m.Versions, view.LackingVersions(lacking)...)
	m.Versions = m.Versions[:min(len(m.Versions), view.MaxVersions)] // the last pairs only save time, or make errors clearer

	for name, value := range s.config.Labels {
		m.Labels = append(m.Labels, view.Pair{Name: name, Value: value})
	}

	return m
}

// nextIncarnation returns the number of the previous incarnation, or 0, and assigns and stores the number of this incarnation.
// The new number is greater than all earlier numbers of the directory, even if the clock was set back: other silos ignore
// incarnations that are not newer.
func (c Config) nextIncarnation(now time.Time) (last, next uint64, err error) {
	last = c.Memory.incarnation
	file := c.fileSystem().PathJoin(c.DataDir, "incarnation")
	if c.DataDir != "" {
		last, err = lastIncarnation(c.fileSystem(), file)
		if err != nil {
			return 0, 0, fmt.Errorf("the number of the last incarnation cannot be read: %w", consensus.DiskError(c.DataDir, err))
		}
	}

	next = max(uint64(now.UnixNano()), last+1)
	c.Memory.incarnation = next
	if c.DataDir == "" {
		return last, next, nil
	}
	if err := disk.Replace(c.fileSystem(), file, []byte(strconv.FormatUint(next, 10)+"\n")); err != nil {
		return 0, 0, fmt.Errorf("the number of this incarnation cannot be written: %w", consensus.DiskError(c.DataDir, err))
	}

	return last, next, nil
}

// lastIncarnation returns the number of the last incarnation, or a greater number. Release 0.1 could leave an empty file, or a
// part of the number, when the power was cut. The number was the time of that start, so the file's modification time stands in
// for it.
func lastIncarnation(fileSystem disk.FS, file string) (uint64, error) {
	b, err := disk.Read(fileSystem, file, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if last, err := strconv.ParseUint(strings.TrimSuffix(string(b), "\n"), 10, 64); err == nil && len(b) == incarnationFileSize {
		return last, nil
	}

	info, err := fileSystem.Stat(file)
	if err != nil {
		return 0, err
	}

	return uint64(info.ModTime().Add(time.Second).UnixNano()), nil // file timestamps come from a clock that lags slightly
}

// incarnationFileSize is the length of the file: 19 digits until the year 2286, and a newline.
const incarnationFileSize = 20
