// The kinds of objects and their attributes, which generate.py writes to schema.json, and the stack
// of one object that stands for a resource. No value is parsed here: that is left to the cluster.
package main

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"net/url"
	"strings"
)

//go:embed schema.json
var schemaText []byte

var generated = func() (all struct {
	Provider    map[string]attribute
	Resources   []*kind
	DataSources []*sourceKind `json:"data_sources"`
}) {
	if err := json.Unmarshal(schemaText, &all); err != nil {
		panic(err)
	}
	return all
}()

type attribute struct {
	Type, Description  string // the type is string, number, boolean, list or map
	Required, Computed bool
	Key                bool // it is a key of the stack, and not the provider's own
	Secret, Fixed      bool
	Sensitive          bool   // plans hide it like a secret, but the cluster compares and shows it
	Refers             bool   // it names another object, or depends on one
	OnlyGrows          bool   `json:"only_grows"`
	From               string // for a data source: the path in the API's result, such as "nics.0.mac"
}

// fromTexts gives the values that `diff` reports the attribute's type.
func (a attribute) fromTexts(values []string) any {
	list, pairs := []any{}, object{}
	for _, one := range values {
		name, value, _ := strings.Cut(one, "=")
		list, pairs[name] = append(list, one), value
	}
	switch {
	case len(values) == 0:
		return nil
	case a.Type == "list":
		return list
	case a.Type == "map":
		return pairs
	case a.Type == "boolean":
		return values[0] == "true"
	}
	return values[0]
}

type kind struct {
	Noun, Section, Description string
	PerTenant                  bool   `json:"per_tenant"` // the tenant is part of the object's identity
	DeletePath                 string `json:"delete_path"`
	NameParameter              string `json:"name_parameter"` // of the commands for one object
	Attributes                 map[string]attribute
}

func tenantOf(o object) string { return cmp.Or(text(o, "tenant"), "default") }

// label returns "vm shop/db".
func (k *kind) label(o object) string {
	if k.PerTenant && tenantOf(o) != "default" {
		return k.Noun + " " + tenantOf(o) + "/" + text(o, "name")
	}
	return k.Noun + " " + text(o, "name")
}

// parameters returns what names the object in a command. It always has the tenant, so that the
// meaning does not depend on the token.
func (k *kind) parameters(o object) object {
	if k.PerTenant {
		return object{k.NameParameter: o["name"], "tenant": tenantOf(o)}
	}
	if tenant := k.owner(o); tenant != "" {
		return object{k.NameParameter: o["name"], "tenant": tenant}
	}
	return object{k.NameParameter: o["name"]}
}

// owner returns the tenant of an image or a policy, which tells it from those of other tenants.
func (k *kind) owner(o object) string {
	switch tenant := text(o, "tenant"); {
	case tenant == "*":
		return ""
	case k.Noun == "policy":
		return tenantOf(o)
	case k.Noun == "image":
		return tenant
	}
	return ""
}

// queryOf takes the strings and the lists of strings.
func queryOf(parameters object) url.Values {
	out := url.Values{}
	for name, value := range parameters {
		items, _ := value.([]any)
		for _, one := range append(items, value) {
			if s, ok := one.(string); ok {
				out.Add(name, s)
			}
		}
	}
	return out
}

// keys returns the object as a stack declares it.
func (k *kind) keys(o object) object {
	keys := object{}
	for name, a := range k.Attributes {
		if a.Key && o[name] != nil {
			keys[name] = o[name]
		}
	}
	switch {
	case k.Noun == "grant":
		keys = object{tenantOf(o): o["role"]}
	case k.Noun == "image" && o["tenant"] == nil:
		keys["tenant"] = "*"
	case k.Noun == "disk" && o["vm"] != nil:
		keys["vm"], _, _ = strings.Cut(text(o, "vm"), "#") // a VM's id is NAME#NUMBER
	}
	return keys
}

// document returns a stack with only these objects.
func (k *kind) document(objects ...object) json.RawMessage {
	section := object{}
	for _, o := range objects {
		section[text(o, "name")] = k.keys(o)
	}
	// Without `tenant`, a stack would be in the tenant of the token.
	stack, err := json.Marshal(object{"tenant": "default", k.Section: section})
	if err != nil {
		panic(err) // the values come from decode or fromTexts
	}
	return json.RawMessage(strings.ReplaceAll(string(stack), "${", "$${"))
}

// fromDocument returns the keys of the only object in an exported stack.
func (k *kind) fromDocument(stack string, o object) (object, error) {
	var sections map[string]json.RawMessage
	var objects map[string]object
	if err := json.Unmarshal([]byte(strings.ReplaceAll(stack, "$${", "${")), &sections); err != nil {
		return nil, err
	}
	err := json.Unmarshal(sections[k.Section], &objects)
	keys := objects[text(o, "name")]
	if k.Noun == "grant" {
		keys = object{"role": keys[tenantOf(o)]}
	}
	return keys, err
}
