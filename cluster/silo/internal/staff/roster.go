package staff

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
)

// Roster lists the people who may use the dashboard. Its fields are those of silo.Staff.
type Roster struct {
	Readers, Editors, Domains []string
}

const (
	rolePrefix = "role:"
	anyDomain  = "*"
)

// Check returns the name of the first field that is wrong, and the reason. Both are empty if the roster is valid.
func (r Roster) Check() (field, reason string) {
	if len(r.Readers)+len(r.Editors) == 0 {
		return "Readers", "names nobody, and neither does Editors. Add a role, an e-mail address or a principal"
	}
	if reason := checkEntries(r.Readers); reason != "" {
		return "Readers", reason
	}
	if reason := checkEntries(r.Editors); reason != "" {
		return "Editors", reason
	}

	hasRoles := slices.ContainsFunc(slices.Concat(r.Readers, r.Editors), isRole)
	switch {
	case hasRoles && len(r.Domains) == 0:
		return "Domains", "is empty, so a customer with a role of the same name would count as staff. " +
			`List the domains of your staff's e-mail addresses, or "*" if nobody else can assign those roles`
	case !hasRoles && len(r.Domains) > 0:
		return "Domains", "restricts only roles, and neither Readers nor Editors has one. Remove it, or add a role"
	}

	for _, domain := range r.Domains {
		if domain == "" || strings.ContainsAny(domain, "@*/, ") && !r.acceptsAnyDomain() {
			return "Domains", fmt.Sprintf(`has %q. Write a domain such as shop.example, or "*" alone`, domain)
		}
	}
	return "", ""
}

func checkEntries(entries []string) (reason string) {
	for _, entry := range entries {
		if !isRole(entry) && !logins.IsPrincipal(entry) && !isAddress(entry) {
			return fmt.Sprintf("has %q. Write a role as role:support, an e-mail address as ada@shop.example, or a whole principal", entry)
		}
	}

	return ""
}

func isRole(entry string) bool { return strings.HasPrefix(entry, rolePrefix) && entry != rolePrefix }

func isAddress(entry string) bool {
	name, domain, _ := strings.Cut(entry, "@")
	return name != "" && domain != "" && !strings.ContainsAny(name+domain, "@*:, ")
}

func (r Roster) acceptsAnyDomain() bool { return slices.Equal(r.Domains, []string{anyDomain}) }

// access is what a person may do.
type access int

const (
	noAccess access = iota
	readAccess
	changeAccess
)

func (r Roster) accessOf(person Identity) access {
	matches := func(entry string) bool { return r.matches(entry, person) }
	switch {
	case slices.ContainsFunc(r.Editors, matches):
		return changeAccess
	case slices.ContainsFunc(r.Readers, matches):
		return readAccess
	}

	return noAccess
}

func (r Roster) matches(entry string, person Identity) bool {
	switch {
	case isRole(entry):
		return slices.Contains(person.Claims.Roles, strings.TrimPrefix(entry, rolePrefix)) && r.hasDomainOf(person.Claims.Email)
	case isAddress(entry):
		return lowerASCII(entry) == lowerASCII(person.Claims.Email)
	}

	return entry == person.Principal
}

func (r Roster) hasDomainOf(email string) bool {
	return r.acceptsAnyDomain() || slices.ContainsFunc(r.Domains, func(domain string) bool {
		return strings.HasSuffix(lowerASCII(email), "@"+lowerASCII(domain))
	})
}

// lowerASCII converts only ASCII letters to lower case. Unicode case folding would equate different addresses: it maps the Kelvin
// sign to k.
func lowerASCII(text string) string {
	lower := []byte(text)
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] = c - 'A' + 'a'
		}
	}

	return string(lower)
}
