package survivors

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/disk"
)

// Plan tells a starting silo what Prepare has put into its directory. Prepare recovers from a lost quorum by copying from
// survivors: the data directories of stopped silos of the old cluster.
type Plan struct {
	Report
	// Partial accepts a result in which transactions are only partially applied.
	Partial bool `json:"partial,omitempty"`
}

func planPath(dataDir string) string { return filepath.Join(backup.Pending(dataDir), "recovery.json") }

// ReadPlan returns the plan in a data directory. The error matches fs.ErrNotExist if there is none.
func ReadPlan(dataDir string) (*Plan, error) {
	data, err := os.ReadFile(planPath(dataDir))
	if err != nil {
		return nil, err
	}

	plan := &Plan{}
	// WithoutSum verifies and removes the checksum.
	data, err = disk.WithoutSum(data, "\x00") // it always has a checksum
	if err == nil {
		err = json.Unmarshal(data, plan)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w. Run siloctl recover again, into a new directory", planPath(dataDir), err)
	}

	return plan, nil
}

// Copies is the directory in which Prepare puts what it takes from the survivors.
type Copies string

// CopiesIn returns the Copies of a data directory.
func CopiesIn(dataDir string) Copies {
	return Copies(filepath.Join(backup.Pending(dataDir), "survivors"))
}

// Ledger returns the directory with the chosen replica of a ledger.
func (c Copies) Ledger(number int) string {
	return filepath.Join(string(c), fmt.Sprint("ledger-", number))
}

// Variables returns the directory with the variables of a store.
func (c Copies) Variables(store string) string { return filepath.Join(string(c), "variables-"+store) }

// Files returns the directory with the stored files. It exists only if a survivor has kept them in its data directory.
func (c Copies) Files() string { return filepath.Join(string(c), filesDir) }

// Check returns the error with which Prepare would refuse these arguments, or nil. It changes nothing.
func (s *Survey) Check(dataDir string, partial bool) error {
	if slices.Contains(s.MissingLedgers, 0) {
		return errors.New("no survivor has a usable replica of ledger 0: add another survivor, or restore a backup")
	}
	if len(s.MissingLedgers) > 0 && !partial {
		return fmt.Errorf("no survivor has a usable replica of the ledgers %v: add survivors that do, or restore a backup. "+
			"To go on without their states, pass --partial", s.MissingLedgers)
	}

	path, err := filepath.Abs(dataDir)
	if err != nil {
		return err
	}

	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		// A symbolic link may lead into a survivor. The last elements of the path need not exist.
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			path = resolved
		}

		for _, survivor := range s.Survivors {
			if sameDir(path, survivor.Dir) {
				return fmt.Errorf("writing to %s would change the survivor %s: name a new directory outside it", dataDir, survivor.Dir)
			}
		}
	}

	return backup.CheckVacant(dataDir)
}

// Prepare creates a data directory whose silo bootstraps a new cluster from the survivors. dataDir must be new or empty. Partial
// becomes [Plan.Partial]. Prepare calls progress with the number of bytes copied so far. It removes the copies if it fails.
func (s *Survey) Prepare(ctx context.Context, dataDir string, partial bool, progress func(bytes int64)) error {
	if err := s.Check(dataDir, partial); err != nil {
		return err
	}
	if err := disk.MakeDir(disk.OS, dataDir); err != nil {
		return err
	}

	// Of two commands with the same directory, only one gets past this.
	if err := os.Mkdir(backup.Pending(dataDir), 0o700); err != nil {
		return err
	}

	err := s.copyInto(ctx, CopiesIn(dataDir), progress)
	if err == nil {
		err = writePlan(dataDir, Plan{Report: s.Report, Partial: partial})
	}
	if err != nil {
		return errors.Join(fmt.Errorf("copying the survivors into %s: %w", dataDir, err), os.RemoveAll(backup.Pending(dataDir)))
	}

	return nil
}

func (s *Survey) copyInto(ctx context.Context, copies Copies, progress func(bytes int64)) error {
	sources := map[string]string{} // by destination
	for _, survivor := range s.Survivors {
		sources[copies.Variables(survivor.Store)] = filepath.Join(survivor.Dir, variablesDir)

		if files := filepath.Join(survivor.Dir, filesDir); hasContent(filepath.Join(files, s.Cluster)) {
			sources[copies.Files()] = files
		}

		for _, replica := range survivor.Replicas {
			if replica.Chosen {
				sources[copies.Ledger(replica.Ledger)] = filepath.Join(survivor.Dir, ledgerDir(replica.Ledger))
			}
		}
	}

	c := &copier{progress: progress, tables: map[string]copiedTable{}}
	for dest, src := range sources {
		if err := c.copyDir(ctx, src, dest); err != nil {
			return err
		}
	}

	return nil
}

func writePlan(dataDir string, plan Plan) error {
	data, err := json.MarshalIndent(plan, "", "  ")
	if err != nil {
		return err
	}

	if err := disk.Replace(disk.OS, planPath(dataDir), disk.WithSum(append(data, '\n'))); err != nil {
		return err
	}

	return disk.SyncDir(disk.OS, dataDir)
}
