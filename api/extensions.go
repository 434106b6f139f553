package api

// ExtensionRequest names an extension in a database.
type ExtensionRequest struct {
	Database string `json:"database"`
	Name     string `json:"name"`
	Package  string `json:"package,omitempty"` // instead of the one that pgha knows
	Schema   string `json:"schema,omitempty"`  // instead of public
}

// Extension is an extension that a database has.
type Extension struct {
	Database string `json:"database"`
	Name     string `json:"name"`
	Version  string `json:"version"`
	Schema   string `json:"schema"`
}
