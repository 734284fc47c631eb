package silo

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/founding"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/schemas"
)

// ConfigError says which field of a Config is wrong, and how to mend it.
type ConfigError struct{ Field, Reason string }

func (e *ConfigError) Error() string { return "silo: Config." + e.Field + ": " + e.Reason }

// invalid makes a *ConfigError for the packages under internal, which cannot import this one.
func invalid(field, reason string) error { return &ConfigError{field, reason} }

// NotResolved says that Config.Join did not yield all the silos that Config.Expect says there are. It wraps
// the context's error.
type NotResolved struct {
	Join   string
	Expect int
	Last   error // what was wrong at the last attempt
	Cause  error
}

func (e *NotResolved) Error() string {
	return fmt.Sprintf("%s does not yield the %d silos of Config.Expect: %v (%v)", e.Join, e.Expect, e.Last, e.Cause)
}

func (e *NotResolved) Unwrap() []error { return []error{e.Last, e.Cause} }

func (s *server) unresolved(last, cause error) error {
	return &NotResolved{s.source.String(), s.config.Expect, last, cause}
}

// SecondRestore says that a silo was not started with a restored DataDir, because it would found a second cluster beside
// another silo of its Config.Join. It has founded nothing.
type SecondRestore struct {
	// Addr is the other silo's.
	Addr string
	// Cluster is the one that the other silo belongs to. It is empty if that silo is about to found one from a backup, too.
	Cluster string
}

func (e *SecondRestore) Error() string {
	if e.Cluster == "" {
		return fmt.Sprintf("silo: this silo and %s, which Config.Join names, both have a backup to restore, and each would found a cluster of its own. "+
			"Restore the backup for one silo only, and start the others with empty directories", e.Addr)
	}

	return fmt.Sprintf("silo: this silo has a backup to restore, and would found a second cluster: %s, which Config.Join names, belongs to cluster %s. "+
		"To join that cluster, start this silo with an empty directory. To replace it, stop its silos first", e.Addr, e.Cluster)
}

// WrongBuild says that a silo was not started, because its build does not fit the data of the cluster. The data is as
// it was.
//
// In these cases, the silo logs a warning and starts anyway:
//
//   - The build does not declare a kind that the cluster has. The data of that kind is kept.
//   - The build lacks a state or a method of a kind. What is stored of it is kept.
//   - The build is from before an integer was widened, and has run in this cluster before, as after a rollback.
//   - The build does not fit a kind, but Config.AcceptSchemas lists that kind.
//   - The generated code has no schema, so its types cannot be checked. Run go generate.
type WrongBuild struct {
	// Kinds are those that do not fit, sorted.
	Kinds []string
	// Differences has a sentence for each type that differs.
	Differences []string
	// Advice says what to do.
	Advice string
}

func (e *WrongBuild) Error() string { return (*schemas.Misfit)(e).Error() }

// public turns the refusals of parts into the errors that Start promises. Other errors stay as they are.
func public(err error) error {
	if misfit, is := errors.AsType[*schemas.Misfit](err); is {
		return (*WrongBuild)(misfit)
	}
	if rival, is := errors.AsType[*founding.Rival](err); is {
		return (*SecondRestore)(rival)
	}

	return err
}
