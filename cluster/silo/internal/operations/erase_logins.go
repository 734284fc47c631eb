package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file erases a login in linked regions. The erasing region deletes the principal's variable in the logins.Directory, and the
// others confirm that like the erasure of any global variable. Before they replace their files, they drop their own grains of
// the login. The directory is a variable family that all regions share, and gives a person the same principal in each. A subject
// identifies the person at a login provider. An alias is another principal of the same person. e.Remains describes the data that
// could not be erased.

// isLinkedLogin reports whether an id is a principal that other regions may know.
func (e *erasure) isLinkedLogin(id wire.ID) bool {
	return e.Directory != nil && id.Kind() == logins.UserKind && logins.IsPrincipal(id.Key()) &&
		(len(e.Hosts.Regions.Linked()) > 0 || e.Hosts.Regions.Has(builtin.Logins))
}

// isSharedLogin reports whether the erasure of an id reaches the other regions.
func (e *erasure) isSharedLogin(id wire.ID) bool {
	return e.isLinkedLogin(id) && e.Hosts.Regions.MayShare(builtin.Logins) == nil
}

// checkAliases refuses an erasure that names only some of a person's principals. The erasure cannot add the others by itself: it
// deletes the link between them, so a repetition, or the same command in another region, would miss their data.
func (e *erasure) checkAliases(ctx context.Context) error {
	ctx = variable.WithLevel(ctx, variable.Majority)
	for _, id := range e.grains {
		if !e.isLinkedLogin(id) {
			continue
		}

		loginDirectory, err := e.openLogins(ctx)
		if err != nil {
			return err
		}

		aliases, err := loginDirectory.Aliases(ctx, id.Key())
		if err != nil {
			return err
		}

		for _, alias := range aliases {
			if !slices.Contains(e.grains, wire.NewID(id.Kind(), alias)) {
				return permanentError{fmt.Errorf("the person %s also has the principal %s. Add %s %[2]s and the keys of its data to the command, "+
					"in each region. Nothing was deleted",
					id.Key(), alias, id.Kind())}
			}
		}
	}

	return nil
}

// eraseLogin ends a login in all regions. If that is not possible now, it ends the login in this region, and reports what
// remains.
func (e *erasure) eraseLogin(ctx context.Context, principal string) error {
	regions := e.Hosts.Regions
	now := time.Now().Unix()

	subject, err := e.subjectOf(ctx, principal)
	if err != nil {
		return err
	}

	if reason := regions.MayShare(builtin.Logins); reason != nil {
		return e.eraseLoginLocally(ctx, loginIdentity{subject, principal}, now, reason)
	}

	majorityCtx := variable.WithLevel(ctx, variable.Majority)
	loginDirectory, err := e.openLogins(majorityCtx)
	if err != nil {
		return err
	}
	if !loginDirectory.HasPublished(e.Ledgers.Ledger.Region().ID.Name) {
		return e.eraseLoginLocally(ctx, loginIdentity{subject, principal}, now, errors.New("this region has yet to share its principals"))
	}

	var erasureInfo wire.Dropping
	erasureInfo.At, err = loginDirectory.Erase(majorityCtx, principal, now)
	if err == nil && subject != "" {
		erasureInfo, err = loginDirectory.PrepareDrop(ctx, subject, principal, erasureInfo.At)
	}
	if err != nil {
		return err
	}

	for _, name := range slices.DeleteFunc(regions.Linked(), loginDirectory.HasPublished) {
		e.Remains = append(e.Remains, fmt.Sprintf("region %s has yet to share its principals, so the person may have another there: erase that too", name))
	}

	e.Deleted += len(e.request.Found)

	return e.dropLogin(ctx, principal, erasureInfo)
}

// eraseLoginLocally ends a login in this region only, and reports why.
//
// The leader of a ledger publishes the times of such erasures, but its pass over the subjects (logins.go) may already be running,
// or may begin before the login is dropped. So this method also publishes the time, both before and after the drop. After the
// drop, a repeated erasure would no longer find the subject.
func (e *erasure) eraseLoginLocally(ctx context.Context, a loginIdentity, now int64, reason error) error {
	e.Remains = append(e.Remains,
		fmt.Sprintf("the login is erased only in this region, because %v: erase the person in the others too, and here again once that has passed", reason))
	if e.Hosts.Policy.Builds.Everywhere(builtin.Logins) != nil { // Without that variable, only deleteLookups can end the login.
		return nil
	}

	err := publishErasure(ctx, e, a.subject, now)
	if err != nil {
		return err
	}

	e.Deleted += len(e.request.Found)
	err = e.dropLogin(ctx, a.principal, wire.Dropping{At: now, Unshared: true})
	if err != nil {
		return err
	}

	return publishErasure(ctx, e, a.subject, now)
}

// publishErasure publishes the time of a local-only erasure, if there is a subject and the directory can be written now.
// Regions.ServesNow reports whether it can.
func publishErasure(ctx context.Context, e *erasure, subject string, erasedAt int64) error {
	if subject == "" || !e.Hosts.Regions.ServesNow(builtin.Logins) {
		return nil
	}

	ctx = variable.WithLevel(ctx, variable.Majority)
	loginDirectory, err := e.openLogins(ctx)
	if err != nil {
		return err
	}

	return loginDirectory.PublishErasure(ctx, subject, erasedAt)
}

// dropErasedLogins drops the logins in this silo's ledgers that other regions have erased.
func (s *Admin) dropErasedLogins(ctx context.Context) error {
	if s.Directory == nil || !s.Ledgers.Ledger.HasDeleted(builtin.Logins) {
		return nil
	}

	loginDirectory, err := s.openLogins(variable.WithLevel(ctx, variable.Majority))
	if err != nil {
		return err
	}

	for _, r := range s.Ledgers.All() {
		if err := s.eachLogin(ctx, r.Number, func(ctx context.Context, a loginIdentity) error {
			_, err := s.dropIfErased(ctx, loginDirectory, a)
			return err
		}); err != nil {
			return err
		}
	}

	return nil
}
