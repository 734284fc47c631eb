package silo

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/bootstrap"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/schemas"
)

// ConfigError reports which field of a Config is invalid, and how to fix it.
type ConfigError struct{ Field, Reason string }

func (e *ConfigError) Error() string { return "silo: Config." + e.Field + ": " + e.Reason }

// newConfigError creates a *ConfigError for the packages under internal, which cannot import this one.
func newConfigError(field, reason string) error { return &ConfigError{field, reason} }

// NotResolved means that Config.Join did not yield the number of silos that Config.Expect requires. It wraps the context's error.
type NotResolved struct {
	Join   string
	Expect int
	Last   error // the error of the last attempt
	Cause  error
}

func (e *NotResolved) Error() string {
	return fmt.Sprintf("%s does not yield the %d silos of Config.Expect: %v (%v)", e.Join, e.Expect, e.Last, e.Cause)
}

func (e *NotResolved) Unwrap() []error { return []error{e.Last, e.Cause} }

func (s *server) unresolvedError(last, cause error) error {
	return &NotResolved{s.source.String(), s.config.Expect, last, cause}
}

// SecondRestore means that a silo with a restored DataDir was not started, because it would bootstrap a second cluster beside
// another silo of its Config.Join. The silo has not bootstrapped anything.
type SecondRestore struct {
	// Addr is the address of the other silo.
	Addr string
	// Cluster is the cluster that the other silo belongs to. It is empty if that silo is also about to bootstrap a cluster from a
	// backup.
	Cluster string
}

func (e *SecondRestore) Error() string {
	if e.Cluster == "" {
		return fmt.Sprintf("silo: this silo and %s, which Config.Join names, both have a backup to restore, and each would bootstrap a cluster of its own. "+
			"Restore the backup for one silo only, and start the others with empty directories", e.Addr)
	}

	return fmt.Sprintf("silo: this silo has a backup to restore, and would bootstrap a second cluster: %s, which Config.Join names, belongs to cluster %s. "+
		"To join that cluster, start this silo with an empty directory. To replace it, stop its silos first", e.Addr, e.Cluster)
}

// WrongBuild means that a silo was not started, because its build is incompatible with the data of the cluster. The data is
// unchanged.
//
// In these cases, the silo logs a warning and starts anyway:
//
//   - The build does not declare a kind that the cluster has. The data of that kind is kept.
//   - The build lacks a state or a method of a kind. Its stored data is kept.
//   - The build is from before a stored integer type was changed to a wider one, and has run in this cluster before, as after a
//     rollback.
//   - The build is incompatible with a kind, but Config.AcceptSchemas lists that kind.
//   - The generated code has no schema, so its types cannot be checked. Run go generate.
type WrongBuild struct {
	// Kinds are the incompatible kinds, sorted.
	Kinds []string
	// Differences has a sentence for each type that differs.
	Differences []string
	// Advice says what to do.
	Advice string
}

func (e *WrongBuild) Error() string { return (*schemas.Misfit)(e).Error() }

// publicError converts the errors with which internal packages refuse to start into the errors that Start documents. Other errors
// stay as they are.
func publicError(err error) error {
	if mismatch, ok := errors.AsType[*schemas.Misfit](err); ok {
		return (*WrongBuild)(mismatch)
	}
	if conflict, ok := errors.AsType[*bootstrap.Rival](err); ok {
		return (*SecondRestore)(conflict)
	}

	return err
}
