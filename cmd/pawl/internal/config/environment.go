package config

import (
	"slices"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// Unknown returns a warning for each PAWL_ variable in environ that is neither a setting nor listed in
// others. A misspelled variable is ignored, so the user might get a different store than intended.
func Unknown(environ, others []string) []string {
	known := slices.Clone(others)
	for _, s := range Settings() {
		known = append(known, s.Variable())
	}
	var warnings []string
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(input.Trim(name), "PAWL_") && !slices.Contains(known, name) && !ofService(name, value) {
			warnings = append(warnings, plain.Text(name)+" is set, but pawl has no such setting"+plain.Suggestion(name, known))
		}
	}
	return warnings
}

// ofService reports whether the variable looks like one that Kubernetes sets for a Service. Those
// begin with PAWL_ if a Service is named pawl or pawl-redis, for example.
func ofService(name, value string) bool {
	portAsURL := strings.HasSuffix(name, "_PORT") && strings.Contains(value, "://")
	return strings.HasSuffix(name, "_SERVICE_HOST") || strings.Contains(name, "_SERVICE_PORT") ||
		strings.Contains(name, "_PORT_") || portAsURL
}
