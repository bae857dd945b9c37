package config

import (
	"fmt"
	"slices"
	"strings"
)

// liveKeys are the keys that an operator can change while a node runs. No other key constrains their values.
//
// limits.memory is not among them: if it reverted at a restart, that one member could stop all writes.
var liveKeys = []string{"limits.inflight_commands", "limits.inflight_wait", "snapshot.rate"}

// privateConfig holds the methods that only Connect's own packages call, through private.Of.
type privateConfig Config

func (*privateConfig) Wrap(c *Config) *privateConfig { return (*privateConfig)(c) }

// LiveLimits returns the values of the keys that can change while a node runs, in the syntax of the file but without quotes.
func (c *privateConfig) LiveLimits() map[string]string {
	values := map[string]string{}
	for _, key := range liveKeys {
		values[key] = strings.Trim((*Config)(c).setting(key).format(), `"`)
	}
	return values
}

// WithLiveLimits returns a shallow copy of the configuration with the given values, which have the form of LiveLimits.
func (c *privateConfig) WithLiveLimits(values map[string]string) (*Config, error) {
	changed := Config(*c)
	for key, text := range values {
		if !slices.Contains(liveKeys, key) {
			return nil, fmt.Errorf("key %.64q: want %s; other keys need a restart", key, oneOf(liveKeys))
		}
		if v := changed.setting(key).value; !v.set(tomlValue(v, text)) {
			return nil, fmt.Errorf("%s = %.64q: want %s", key, text, v.want)
		}
	}
	return &changed, nil
}
