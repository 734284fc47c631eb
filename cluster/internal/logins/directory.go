package logins

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The names of the grain kinds of package login. A subject identifies one person at one OpenID Connect provider, and its grain
// stores its principal in state number 1.
const (
	SubjectKind = "login.Subject"
	UserKind    = "login.User"
)

// A principal consists of Prefix, followed by Length characters of lower-case base32.
const Prefix, Length = "user:", 26

// IsPrincipal reports whether name has the form of the principals that package login creates.
func IsPrincipal(name string) bool {
	rest, ok := strings.CutPrefix(name, Prefix)
	return ok && len(rest) == Length && strings.Trim(rest, "abcdefghijklmnopqrstuvwxyz234567") == ""
}

// Region is the part of its silo's *regions.Regions that a Directory needs. Each kind is a built-in global variable, that is, one
// that is replicated between regions.
type Region interface {
	// Uses reports whether all silos declare the kind, and the ledger has registered it or is expected to.
	Uses(kind string) bool
	// Has reports whether the ledger has registered the kind as global, and has not dropped it.
	Has(kind string) bool
	// MayShare returns an error if the kind must not be written now.
	MayShare(kind string) error
	// AwaitGlobal waits until global variables may be used.
	AwaitGlobal(ctx context.Context) error
	// IsCaughtUp reports whether this region has all writes that the others have reported.
	IsCaughtUp() bool
	// Writes returns the number of global writes of each region that has answered, by region name.
	Writes(kind string) map[string]uint64
}

// Directory gives a person the same principal in all linked regions. It is stored in the global family builtin.Logins.
//
// Each person has a sequence of derived principals. The first is an HMAC of the subject, and each further principal is an HMAC of
// the previous one. An erasure deletes the variable that has the principal as its key. A deletion is permanent, wins over
// concurrent writes, and leaves only a hash. So the person's current principal is the first one whose variable is not deleted, and
// a first login (a person's first sign-in in a region) needs no global write.
//
// A principal that was created in another way is published as an alias of the current derived principal, and is offered in its
// place. A region never replaces a principal that it has issued, so a person who had a different principal in each of two regions
// keeps both.
//
// The key of the HMAC is derived from the regions' secret, so regions agree on it even before their first contact. It is then
// stored, and does not change with the secret.
type Directory struct {
	Region    Region
	Place     wire.Place
	Secrets   []string
	IsDeleted func(wire.ID) bool
	Delete    func(context.Context, wire.ID) error
	// IsTagDeleted is like IsDeleted, for the hash of a variable (a commit.Tag).
	IsTagDeleted func(kind string, tag [16]byte) bool
	// IsCurrent waits briefly until a variable reflects everything that this silo's ledger has applied, and reports whether it
	// does.
	IsCurrent func(context.Context, wire.ID) bool
	// AskRegions asks all regions to purge deleted data from their storage, and to confirm that they have.
	AskRegions func(context.Context) error

	activity  activity
	adoptions adoptions
}

// Each element of a variable begins with one of these prefixes.
const (
	// The variable with the empty key uses these two prefixes.
	keyPrefix       = "key "       // followed by an HMAC key; the smallest key wins
	publishedPrefix = "published " // followed by a region, one of its ledgers, and the number of its last ledger
	// The variable of a derived principal uses these two prefixes.
	aliasPrefix           = "alias " // followed by a principal of the person; the derived principal is listed only if another one is
	previousErasurePrefix = "after " // followed by the time at which the previous principal was erased, in seconds since 1970
	// The variable of an alias uses this prefix, followed by the derived principal.
	derivedPrefix = "derived "
)

// entry is the elements of one variable, sorted.
type entry []string

// valuesOf returns the rest of each element that begins with prefix.
func (e entry) valuesOf(prefix string) (values []string) {
	for _, element := range e {
		if value, ok := strings.CutPrefix(element, prefix); ok {
			values = append(values, value)
		}
	}

	return values
}

// previousErasure returns the latest time at which the previous principal was erased, or 0.
func (e entry) previousErasure() (latest int64) {
	for _, text := range e.valuesOf(previousErasurePrefix) {
		at, _ := strconv.ParseInt(text, 10, 64) // only this file writes it
		latest = max(latest, at)
	}
	return latest
}

func idOf(principal string) wire.ID { return wire.NewID(builtin.Logins, principal) }

func (d *Directory) read(ctx context.Context, principal string) (entry, error) {
	if !d.Region.Has(builtin.Logins) {
		return nil, nil
	}
	return builtin.Read(ctx, d.Place, idOf(principal))
}

// add adds an element to the variable of a principal, and removes the elements in remove. It does nothing to a deleted variable.
func (d *Directory) add(ctx context.Context, principal, element string, remove ...string) error {
	if err := d.Region.MayShare(builtin.Logins); err != nil {
		return err
	}
	if err := builtin.Change(ctx, d.Place, idOf(principal), []string{element}, remove); !errors.Is(err, wire.ErrDeleted) {
		return err
	}

	return nil
}

// InUse reports whether first logins get their principals from the directory. d may be nil.
func (d *Directory) InUse() bool { return d != nil && d.Region.Uses(builtin.Logins) }

// IsErased reports whether this silo knows that any region has erased a principal. It does not wait. d may be nil.
func (d *Directory) IsErased(principal string) bool {
	// An administrator can drop the whole family after a rollback. That deletes its variables, but must not count as erasing any
	// principal.
	return d != nil && d.IsDeleted(idOf(principal)) && d.Region.Has(builtin.Logins)
}

// Shared is a snapshot of what the regions share about all logins. Its field header holds the elements of the variable with the
// empty key, and key is the HMAC key.
type Shared struct {
	*Directory
	header entry
	key    string // empty if there is neither a stored key nor a secret
}

// Open reads what the regions share. It first waits until global variables may be used (Region.AwaitGlobal).
func (d *Directory) Open(ctx context.Context) (s Shared, err error) {
	if err := d.Region.AwaitGlobal(ctx); err != nil {
		return s, err
	}

	s.Directory = d
	s.header, err = d.read(ctx, "")
	if keys := s.header.valuesOf(keyPrefix); len(keys) > 0 {
		s.key = keys[0]
	} else if len(d.Secrets) > 0 {
		s.key = hex.EncodeToString(sign(slices.Min(d.Secrets), builtin.Logins))
	}

	return s, err
}

func sign(key, text string) []byte {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// nextDerived returns the derived principal that follows previous, or the first derived principal if previous is a subject.
func (s Shared) nextDerived(previous string) string {
	return Prefix + strings.ToLower(base32.StdEncoding.EncodeToString(sign(s.key, previous))[:Length])
}

// current returns the current derived principal of a subject, and the elements of its variable.
func (s Shared) current(ctx context.Context, subject string) (string, entry, error) {
	for derived := s.nextDerived(subject); ; derived = s.nextDerived(derived) {
		if e, err := s.read(ctx, derived); err != nil || !s.IsErased(derived) {
			return derived, e, err
		}
	}
}

// aliases returns the aliases in an entry that are not erased.
func (s Shared) aliases(e entry) []string {
	return slices.DeleteFunc(e.valuesOf(aliasPrefix), s.IsErased)
}

// errErasureNotReplicated means that the deletion of a principal has reached this silo, but the time of the erasure may not have
// yet.
var errErasureNotReplicated = fmt.Errorf("the erasure of this person's last principal is still arriving from another region. Try again: %w",
	wire.ErrNotExecuted)

// Offer returns the principal for a subject that has none in this region, and the time of the person's last erasure or 0. The
// principal is empty if the silo has no key.
//
// It reads at the level Majority. A silo learns of a deletion before its variables reflect the writes that came just before it,
// so a plain read could lack the time of the erasure. It could also lack an alias whose region has already reported it as
// published.
func (s Shared) Offer(ctx context.Context, subject string) (principal string, erasedAt int64, _ error) {
	if s.key == "" {
		return "", 0, nil
	}

	ctx = variable.WithLevel(ctx, variable.Majority)
	principal, e, err := s.current(ctx, subject)

	// A deletion can arrive before the element with the time of its erasure: a transfer of whole states between regions has its
	// own order, and the log of changes that regions exchange replaces the earlier changes of a deleted variable with the
	// deletion. Even within one entry of the ledger, deletions take effect first.
	if err == nil && principal != s.nextDerived(subject) && e.previousErasure() == 0 {
		if !s.Region.IsCaughtUp() || !s.IsCurrent(ctx, idOf(principal)) {
			return "", 0, errErasureNotReplicated
		}
		principal, e, err = s.current(ctx, subject) // the transfer may have ended just now
	}

	if others := slices.DeleteFunc(s.aliases(e), func(alias string) bool { return alias == principal }); len(others) > 0 {
		principal = others[0]
	}

	return principal, e.previousErasure(), err
}

// Publish makes the principal that a subject has in this region known to the other regions. It returns the person's other
// principals.
func (s Shared) Publish(ctx context.Context, subject, principal string) (others []string, _ error) {
	derived, e, err := s.current(ctx, subject)
	aliases := s.aliases(e)
	if err != nil || principal == derived && len(aliases) == 0 {
		return nil, err
	}
	if slices.Contains(aliases, principal) {
		return slices.DeleteFunc(aliases, func(alias string) bool { return alias == principal }), nil
	}

	// Write the reference from the alias back to the derived principal first, so that an erasure finds each alias that is
	// offered.
	if principal != derived {
		var aliasEntry entry
		aliasEntry, err = s.read(ctx, principal)
		if err == nil {
			stale := slices.DeleteFunc(aliasEntry, func(element string) bool {
				return !strings.HasPrefix(element, derivedPrefix) || element == derivedPrefix+derived
			})
			err = s.add(ctx, principal, derivedPrefix+derived, stale...)
		}
	}

	if err != nil {
		return nil, err
	}

	return aliases, s.add(ctx, derived, aliasPrefix+principal)
}

// derivedOf returns the derived principal of which a principal is an alias, or else the principal itself.
func (s Shared) derivedOf(ctx context.Context, principal string) (string, error) {
	e, err := s.read(ctx, principal)
	if derived := e.valuesOf(derivedPrefix); len(derived) > 0 {
		return derived[0], err
	}
	return principal, err
}

// Aliases returns the published principals of the person who has a principal.
func (s Shared) Aliases(ctx context.Context, principal string) ([]string, error) {
	derived, err := s.derivedOf(ctx, principal)
	if err != nil {
		return nil, err
	}

	e, err := s.read(ctx, derived)
	return s.aliases(e), err
}

// HasEnded reports whether a principal is erased, or is an alias of an erased principal. Such an alias was published concurrently
// with the erasure, and HasEnded erases it now if the variables can be written.
func (s Shared) HasEnded(ctx context.Context, principal string) (bool, error) {
	derived, err := s.derivedOf(ctx, principal)
	if err != nil || !s.IsErased(derived) {
		return false, err
	}

	if !s.IsErased(principal) && s.Region.MayShare(builtin.Logins) == nil {
		err = s.Delete(ctx, idOf(principal))
	}

	return true, err
}

// Erase erases a principal in all regions, and invalidates the logins that the person has made up to now. It returns the
// effective time of the erasure, which is an earlier time if the erasure is repeated.
func (s Shared) Erase(ctx context.Context, principal string, now int64) (at int64, _ error) {
	derived, err := s.derivedOf(ctx, principal)
	if err == nil && !s.IsErased(derived) {
		err = s.add(ctx, s.nextDerived(derived), previousErasurePrefix+strconv.FormatInt(now, 10))
		if err == nil {
			err = s.Delete(ctx, idOf(derived))
		}
	}

	if err == nil && principal != derived {
		err = s.Delete(ctx, idOf(principal))
	}

	if err != nil {
		return 0, err
	}

	e, err := s.read(ctx, s.nextDerived(derived))
	return e.previousErasure(), err
}

// HasKey reports whether any region has stored the key, and therefore has logins.
func (s Shared) HasKey() bool { return len(s.header.valuesOf(keyPrefix)) > 0 }

// StoreKey stores the key, if the silo has one.
func (s Shared) StoreKey(ctx context.Context) error {
	if s.key == "" {
		return nil
	}
	return s.add(ctx, "", keyPrefix+s.key)
}

// Version returns a string that changes with the key, and whenever a region has published the principals of a ledger for the
// first time.
func (s Shared) Version() string { return strings.Join(s.header, "\n") }

// NotePublished records that a region has published the principals in one of its ledgers, which are numbered from 0 to last.
func (s Shared) NotePublished(ctx context.Context, region string, ledger, last int) error {
	if element := publishedElement(region, ledger, last); !slices.Contains(s.header, element) {
		return s.add(ctx, "", element)
	}
	return nil
}

func publishedElement(region string, ledger, last int) string {
	return fmt.Sprintf("%s%s %d %d", publishedPrefix, region, ledger, last)
}

// HasPublished reports whether a region has published the principals in all its ledgers.
func (s Shared) HasPublished(region string) bool {
	return slices.ContainsFunc(s.header.valuesOf(publishedPrefix+region+" 0 "), func(text string) bool {
		last, _ := strconv.Atoi(text) // only this file writes it
		for ledger := range last + 1 {
			if !slices.Contains(s.header, publishedElement(region, ledger, last)) {
				return false
			}
		}

		return true
	})
}
