package login

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/grains"
)

// object is a JSON object. A struct would also accept members whose names differ in case, which users may be able to set.
type object map[string]json.RawMessage

// text returns a member, or "" if it is not a string.
func (o object) text(name string) (text string) {
	_ = json.Unmarshal(o[name], &text)
	return text
}

// seconds returns a member that is a time, or 0.
func (o object) seconds(name string) int64 {
	var seconds float64
	_ = json.Unmarshal(o[name], &seconds)
	return int64(seconds)
}

// object returns a member, or nil if it is not an object.
func (o object) object(name string) (inner object) {
	_ = json.Unmarshal(o[name], &inner)
	return inner
}

// isTrue reports whether a member is true. Cognito may send the string "true", and Entra "1".
func (o object) isTrue(name string) bool {
	return slices.Contains([]string{`true`, `"true"`, `"1"`}, string(o[name]))
}

// lookup returns the value at a path with dots, or nil. Names may contain dots too: some providers name claims by URLs, and a
// client id is often a domain.
func (o object) lookup(path string) json.RawMessage {
	if member, ok := o[path]; ok {
		return member
	}

	for i, c := range path {
		if c == '.' && o[path[:i]] != nil {
			if member := o.object(path[:i]).lookup(path[i+1:]); member != nil {
				return member
			}
		}
	}

	return nil
}

// claimsOf returns what rules and grains learn of a verified token.
func claimsOf(tokenClaims object, rolesClaim string) (*grains.Claims, error) {
	c := grains.Claims{Name: cmp.Or(tokenClaims.text("name"), tokenClaims.text("preferred_username"), tokenClaims.text("cognito:username"))}

	// Entra has no email_verified. Its xms_edov means that the owner of the address's domain is verified.
	if tokenClaims.isTrue("email_verified") || tokenClaims["email_verified"] == nil && tokenClaims.isTrue("xms_edov") {
		c.Email = tokenClaims.text("email")
	}

	var ok bool
	c.Roles, ok = rolesIn(tokenClaims.lookup(rolesClaim))
	if !ok {
		return nil, fmt.Errorf("the claim %q of the token is not a list of strings. Change it at the provider, or set another RolesClaim", rolesClaim)
	}

	return logins.Checked(c)
}

// rolesIn returns the roles in the value of a claim, which may be missing. It returns false for an unknown format.
func rolesIn(value json.RawMessage) ([]string, bool) {
	var list []string
	if value == nil || json.Unmarshal(value, &list) == nil {
		return list, true
	}

	var single string
	if json.Unmarshal(value, &single) == nil {
		return []string{single}, true
	}

	// Zitadel maps each role to the organizations that have assigned it: {"admin": {"ORGANIZATION": "DOMAIN"}}.
	var assigned map[string]map[string]string
	if json.Unmarshal(value, &assigned) != nil {
		return nil, false
	}

	maps.DeleteFunc(assigned, func(_ string, organizations map[string]string) bool { return len(organizations) == 0 })
	return slices.Collect(maps.Keys(assigned)), true
}
