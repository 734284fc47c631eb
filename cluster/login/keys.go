package login

import (
	"context"
	"crypto"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// maxKeySet bounds the provider's list of keys, in bytes.
const maxKeySet = 1 << 20

// algorithms are the asymmetric signature algorithms. With any other algorithm, whoever can verify a token can also forge one.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

func algorithmNames() (names []string) {
	for _, a := range algorithms {
		names = append(names, string(a))
	}
	return names
}

// providerMetadata is what a silo has fetched from the provider.
type providerMetadata struct {
	Keys       string `json:"jwks_uri"`
	Token      string `json:"token_endpoint"`
	Revocation string `json:"revocation_endpoint"`
	// verifiers has a verifier for each key id. The verifier for the empty id tries all keys. None of them checks the audience:
	// see provider.check.
	verifiers map[string]*oidc.IDTokenVerifier
}

// fetchKeys asks the provider where its keys are, and fetches them.
func fetchKeys(ctx context.Context, c Config) (*providerMetadata, error) {
	discovered, err := oidc.NewProvider(oidc.ClientContext(ctx, c.Client), c.Issuer)
	if err != nil {
		return nil, err
	}

	metadata := &providerMetadata{verifiers: map[string]*oidc.IDTokenVerifier{}}
	if err := discovered.Claims(metadata); err != nil || !isSecureURL(metadata.Keys) {
		return nil, fmt.Errorf("the provider has its keys at %q, which is not an https address", metadata.Keys)
	}

	keys, err := download(ctx, c.Client, metadata.Keys)
	if err != nil {
		return nil, fmt.Errorf("fetching %s: %w", metadata.Keys, err)
	}

	byID := map[string][]crypto.PublicKey{}
	for _, encoded := range keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(encoded) != nil || !key.IsPublic() || key.Use == "enc" { // RFC 7517, section 5: skip what is not understood
			continue
		}

		byID[""] = append(byID[""], key.Key)
		if key.KeyID != "" {
			byID[key.KeyID] = append(byID[key.KeyID], key.Key)
		}
	}

	if len(byID) == 0 {
		return nil, fmt.Errorf("%s has no public key for signatures. Have the provider sign with RS256 or ES256", metadata.Keys)
	}

	checks := &oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: algorithmNames()}
	for id, public := range byID {
		metadata.verifiers[id] = oidc.NewVerifier(c.Issuer, &oidc.StaticKeySet{PublicKeys: public}, checks)
	}

	return metadata, nil
}

// download returns the members of a key set.
func download(ctx context.Context, client *http.Client, address string) ([]json.RawMessage, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}

	request.Header.Set("Cache-Control", "no-cache")
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %s", response.Status)
	}

	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	err = json.NewDecoder(io.LimitReader(response.Body, maxKeySet)).Decode(&set)

	return set.Keys, err
}
