// See stack_file.hpp.
#include "runtime/cli/commands/stacks/stack_file.hpp"

#include <algorithm>
#include <array>
#include <set>
#include <sstream>
#include <utility>

#include "messages/http.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/suggest.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/stacks/yaml.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/user_data.hpp"
#include "runtime/cli/core/braces.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/tenant_names.hpp"

namespace blixard::cli {
namespace {

using node_shape = yaml_node::shape;
using parsed_text = tl::expected<std::string, error>;
using parsed_values = tl::expected<setting_values, error>;

std::optional<bool> truth_of(std::string_view text) {
  for (const auto* word : {"true", "yes", "on"})
    if (equal_ignoring_case(text, word)) return true;
  for (const auto* word : {"false", "no", "off"})
    if (equal_ignoring_case(text, word)) return false;
  return std::nullopt;
}

std::string in_lower_case(std::string text) {
  for (char& c : text)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  return text;
}

/// Returns true if the value of a key that takes a file is the content, and not the file's name.
bool is_file_content(const key_spec& key, const std::string& value) {
  if (value.find('\n') != std::string::npos) return true;
  if (key.name == "user_data") return is_inline_user_data(value);
  if (key.name == "secrets") return value.find('=') != std::string::npos;
  return key.name == "ssh_key" && public_keys(value).has_value();
}

/// Applies `more` on top of `to`. Mappings such as labels are merged by key.
void override_settings(const section& of, declaration& to, const declaration& more) {
  for (const auto& [name, values] : more.values) {
    auto& all = to.values[name];
    const auto is_replaced = [&values = values](const std::string& old) {
      const auto prefix = old.substr(0, old.find('=') + 1);
      return std::ranges::any_of(values, [&](const auto& one) { return one.starts_with(prefix); });
    };
    if (of.key(name)->has_pairs() && !values.empty())
      std::erase_if(all, is_replaced);
    else
      all.clear();
    all.insert(all.end(), values.begin(), values.end());
    to.places[name] = more.places.at(name);
  }
}

/// Turns "shop/DB" into "db" where a VM or a disk of that tenant refers to a VM.
void shorten_vm_names(settings& all, std::string_view tenant) {
  for (const char* key : {"vm", "after"})
    if (const auto names = all.find(key); names != all.end())
      for (auto& name : names->second)
        if (name = in_lower_case(name); tenant_in(name) == tenant) name.erase(0, tenant.size() + 1);
}

std::size_t bytes_of_settings(const settings& all) {
  std::size_t out = 0;
  for (const auto& [name, values] : all)
    for (const auto& value : values) out += name.size() + value.size();
  return out;
}

/// Replaces the error of a file that was pasted or merged badly by one that says so.
error with_likely_cause(const stack_source& source, error otherwise) {
  std::istringstream lines{plain_text(source.bytes).value_or("")};
  std::size_t number = 0;
  for (std::string line; std::getline(lines, line);) {
    const auto cause = [&, at = ++number](const char* what, const char* hint) {
      return make_error(errc::invalid_argument,
                        source.name + ":" + std::to_string(at) + ": " + what, hint);
    };
    const auto rest =
        std::string_view{line}.substr(std::min(line.find_first_not_of(" \t"), line.size()));
    const bool is_json =
        source.bytes.find('{') < source.bytes.find(':') || source.name.ends_with(".json");
    if (line.starts_with("<<<<<<<") || line.starts_with(">>>>>>>"))
      return cause("the file has merge conflict marks", "resolve the conflict");
    if (line.starts_with("```"))
      return cause("the file has a Markdown fence", "remove the lines with ```");
    if (rest.starts_with("\u00a0") || rest.find(":\u00a0") != std::string_view::npos)
      return cause("the line has a no-break space", "type normal spaces");
    if (is_json && (rest.starts_with("//") || rest.starts_with("/*") ||
                    rest.find(", //") != std::string_view::npos))
      return cause("JSON has no comments", "remove the comment, or begin it with # as in YAML");
  }
  return otherwise;
}

/// Returns true if omitting the key allows or selects more, so that an empty value is a mistake.
bool widens_if_omitted(object_kind kind, std::string_view key) {
  const auto is_one_of = [&](std::string_view keys) {
    return std::ranges::count(split_choices(keys), key) != 0;
  };
  if (kind == pb::ObjectRef::RULE || kind == pb::ObjectRef::QUOTA) return true;
  if (kind == pb::ObjectRef::NETWORK) return is_one_of("firewall|inbound|outbound|nat");
  if (kind == pb::ObjectRef::VM)
    return is_one_of("tenant|node|require|state|network|services|anti_affinity");
  return is_one_of("tenant|label|select|network|keep|on") ||
         (kind == pb::ObjectRef::POLICY && key == "vm");
}

class stack_reader {
 public:
  stack_reader(const local_context* local, std::string_view implied_tenant)
      : local_(local), implied_tenant_(implied_tenant) {}

  tl::expected<stack_definition, error> read(std::span<const stack_source> sources) {
    std::vector<std::pair<const stack_source*, yaml_ptr>> documents;
    std::size_t bytes = 0;
    for (const auto& source : sources) {
      const auto text = plain_text(source.bytes);
      auto parsed = text.and_then(parse_yaml);
      if (!parsed) {
        parsed.error().message.insert(0, source.name + (text ? ":" : " "));
        return tl::unexpected(with_likely_cause(source, parsed.error()));
      }
      for (auto& document : *parsed) {
        if ((bytes += document->bytes) > yaml_bytes_max) return too_large_error();
        documents.emplace_back(&source, std::move(document));
      }
    }
    // The stack, the tenant and the profiles apply to all files, in whatever order they come.
    for (const auto pass : {&stack_reader::read_shared, &stack_reader::read_objects}) {
      for (const auto& [source, document] : documents) {
        source_ = source;
        if (auto ok = for_each(*document, "the file", pass); !ok)
          return tl::unexpected(with_likely_cause(*source, ok.error()));
      }
      if (out_.tenant.empty()) out_.tenant = implied_tenant_;
    }
    if (!variables_.empty()) {
      std::string names;
      for (const auto& name : variables_) names += (names.empty() ? "" : ", ") + name;
      out_.notes.push_back("taken from this client's environment: " + names +
                           "; $${ stands for a literal ${");
    }
    if (!out_.stack.empty() && !out_.tenant.empty())
      out_.stack = shown_name(out_.tenant, out_.stack);
    if (out_.tenant.empty()) out_.tenant = default_tenant;
    return std::move(out_);
  }

 private:
  [[nodiscard]] std::string place_of(const yaml_node& node) const {
    return source_->name + ":" + std::to_string(node.line);
  }

  [[nodiscard]] tl::unexpected<error> invalid(const yaml_node& at, const std::string& message,
                                              std::string_view hint = {}) const {
    return build::refuse(place_of(at) + ": " + message, hint);
  }

  [[nodiscard]] static tl::unexpected<error> too_large_error() {
    return build::refuse("the stack has more than " + std::to_string(stack_objects_max) +
                             " objects, or more than " + format_size(yaml_bytes_max) +
                             " of settings",
                         "split it into several stacks", errc::too_large);
  }

  [[nodiscard]] tl::unexpected<error> unknown_key(const yaml_node& key, const std::string& what,
                                                  const std::vector<std::string>& known) const {
    constexpr std::size_t listed_max = 20;
    constexpr std::size_t key_bytes_max = 60;
    auto hint = key.text.size() < key_bytes_max
                    ? did_you_mean(key_of_flag("k" + key.text).substr(1), known)
                    : "";
    if (hint.empty() && known.size() > listed_max) hint = "`blixard texts schema` lists the keys";
    if (hint.empty())
      for (const auto& one : known) hint += (hint.empty() ? "one of " : ", ") + one;
    return invalid(key, "unknown " + what + " " + build::quoted(key.text), hint);
  }

  /// Calls `f` for each member of a mapping, which may be empty.
  template <class F>
  build::checked for_each(const yaml_node& map, const std::string& what, F&& f) {
    if (map.is != node_shape::map && map.is != node_shape::null)
      return invalid(map, what + " must be a mapping", "write lines of the form NAME: VALUE");
    for (const auto& member : map.members)
      if (auto ok = std::invoke(f, *this, member); !ok) return ok;
    return {};
  }

  // ---------------------------------------------------------------- values

  /// Replaces ${NAME} by an environment variable, and $${ by ${.
  [[nodiscard]] parsed_text text_of(const yaml_node& node, const std::string& key) {
    if (node.is == node_shape::list)
      return invalid(node, key + " takes a single value, not a list",
                     key == "on" || key == "keep" ? "separate the parts with commas"
                     : key.ends_with("_address")
                         ? "declare one rule for each address or range"
                         : "give one value, or put a text with [ in quotes");
    if (node.is == node_shape::map)
      return invalid(node, key + " takes a single value", "put a text with { or [ in quotes");
    std::string out;
    std::string_view rest = node.text;
    for (auto at = rest.find("${"); at != std::string_view::npos; at = rest.find("${")) {
      const bool is_escaped = at != 0 && rest[at - 1] == '$';
      const auto end = is_escaped ? at + 1 : rest.find('}', at);
      const std::string name{rest.substr(at + 2, end - at - 2)};
      const auto value = is_escaped ? "{"
                         : local_ == nullptr || end == std::string_view::npos
                             ? std::nullopt
                             : local_->variable(name);
      if (!value)
        return invalid(node,
                       local_ == nullptr ? key + ": only the command line resolves ${...}"
                       : end == std::string_view::npos
                           ? key + ": ${ is not closed"
                           : "the environment variable " + build::quoted(name) + " is not set",
                       "write $${ for a literal ${");
      if (!is_escaped && variables_.size() < variables_shown_max)
        variables_.insert("${" + name + "} in " + key);
      out.append(rest.substr(0, at)).append(*value);
      rest.remove_prefix(end + 1);
      if (out.size() > yaml_bytes_max) return too_large_error();
    }
    return out.append(rest);
  }

  [[nodiscard]] parsed_text value_of(const yaml_node& node, const key_spec& key) {
    auto text = text_of(node, key.name);
    if (!text) return text;
    const auto truth = truth_of(*text);
    if (key.is_switch() && !truth) return invalid(node, key.name + " must be true or false");
    if (key.is_switch()) return *truth ? "true" : "false";
    if (truth && key.flag.choices == "on|off") return *truth ? "on" : "off";
    if (key.is_secret && text->empty()) return text;
    if (!key.is_file() || is_file_content(key, *text)) return text;
    if (local_ == nullptr)
      return invalid(node, key.name + ": only the command line reads files",
                     "give the content itself, with a line break at its end");
    auto content = local_->read(source_->name, *text);
    if (key.name != "user_data") content = content.and_then(plain_text);
    // What was taken for the name of a file may be the secret itself.
    if (!content && key.is_secret)
      return invalid(node, key.name + ": the file cannot be read as text",
                     "name a file, or give the content with a line break at its end");
    if (!content)
      return invalid(node, key.name + ": " + content.error().message, content.error().hint);
    return content;
  }

  [[nodiscard]] parsed_values values_of(const yaml_node& node, const key_spec& key) {
    if (node.is == node_shape::null) return setting_values{};
    setting_values out;
    const auto add = [&](const yaml_node& one, const std::string& prefix) -> build::checked {
      const auto value = value_of(one, key);
      if (!value) return tl::unexpected(value.error());
      if ((read_bytes_ += value->size()) > stack_bytes_max) return too_large_error();
      if (one.is == node_shape::null && !one.text.empty())
        return invalid(one, key.name + " has an item without a value",
                       "remove it, or put it in quotes");
      if (key.is_secret && key.has_pairs() && prefix.empty() && !value->empty() &&
          (value->starts_with('=') || value->find('=') == std::string::npos))
        return invalid(one, key.name + " has an item that is not KEY=VALUE");
      out.push_back(prefix + *value);
      return {};
    };
    const bool is_command = node.is == node_shape::list && key.name == "command";
    build::checked ok;
    if (node.is == node_shape::map && key.has_pairs())
      for (const auto& [name, value] : node.members) ok = ok ? add(*value, name->text + "=") : ok;
    else if (node.is == node_shape::list && (key.flag.repeated || is_command))
      for (const auto& item : node.items) ok = ok ? add(*item, {}) : ok;
    else
      ok = add(node, {});
    if (!ok) return tl::unexpected(ok.error());
    if (!is_command) return out;
    std::string line;
    for (const auto& word : out) line += (line.empty() ? "" : " ") + quote_word(word);
    return setting_values{line};
  }

  /// An empty list of values stands for a key without a value, which removes a profile's.
  tl::expected<declaration, error> settings_in(const section& of, const yaml_node::member& object,
                                               bool has_profiles) {
    declaration own{.place = place_of(*object.key)};
    declaration out = own;
    if (object.value->is == node_shape::null && widens_if_omitted(of.kind, {}))
      return invalid(*object.key, build::quoted(object.key->text) + " is empty",
                     "give it a key, or write {} if you mean all defaults");
    const auto ok =
        for_each(*object.value, build::quoted(object.key->text),
                 [&](auto&, const yaml_node::member& member) -> build::checked {
                   if (has_profiles && member.key->text == "profile")
                     return add_profiles(*member.value, out);
                   const auto* key = of.key(member.key->text);
                   if (key == nullptr) {
                     std::vector<std::string> known(has_profiles ? 1 : 0, "profile");
                     for (const auto& one : of.keys) known.push_back(one.name);
                     return unknown_key(*member.key, "key", known);
                   }
                   own.places[key->name] = place_of(*member.key);
                   return values_of(*member.value, *key).map([&](setting_values values) {
                     own.values[key->name] = std::move(values);
                   });
                 });
    if (!ok) return tl::unexpected(ok.error());
    const bool is_profile = of.kind == pb::ObjectRef::VM && !has_profiles;
    for (const auto& [name, values] : own.values)
      if ((values.empty() || (name == "tenant" && values[0].empty())) && !is_profile &&
          !out.values.contains(name) && widens_if_omitted(of.kind, name))
        return build::refuse(own.places[name] + ": " + name + " is empty",
                             "give it a value; remove the key only if you mean its default");
    override_settings(of, out, own);
    return out;
  }

  build::checked add_profiles(const yaml_node& names, declaration& to) {
    constexpr std::size_t profiles_max = 16;
    if (names.items.size() > profiles_max)
      return invalid(names, "a VM can have at most 16 profiles");
    for (std::size_t i = 0; i < (names.is == node_shape::text ? 1 : names.items.size()); ++i) {
      const auto& name = names.is == node_shape::text ? names : *names.items[i];
      const auto text = text_of(name, "profile");
      if (!text) return tl::unexpected(text.error());
      const auto profile = profiles_.find(*text);
      if (profile == profiles_.end()) {
        std::vector<std::string> known;
        known.reserve(profiles_.size());
        for (const auto& one : profiles_) known.push_back(one.first);
        return unknown_key(name, "profile", known);
      }
      if ((read_bytes_ += bytes_of_settings(profile->second.values)) > stack_bytes_max)
        return too_large_error();
      override_settings(section_of(pb::ObjectRef::VM), to, profile->second);
    }
    if (names.is == node_shape::map)
      return invalid(names, "profile takes a name, or a list of names");
    return {};
  }

  // ---------------------------------------------------------------- sections

  build::checked read_name(const yaml_node::member& member, std::string& to) {
    const auto& key = member.key->text;
    if (member.value->is == node_shape::null)
      return invalid(*member.key, key + " is empty", "give it a name, or remove the line");
    out_.names_tenant = out_.names_tenant || key == "tenant";
    const auto name = text_of(*member.value, key).map(in_lower_case);
    if (!name) return tl::unexpected(name.error());
    if (!is_dns_label(*name))
      return invalid(*member.value, key + ": " + build::quoted(*name) + " is not a valid name",
                     label_hint(*name));
    if (!to.empty() && to != *name)
      return invalid(*member.value, key + " is " + *name + " here, but " + to + " in another file",
                     "apply the files separately");
    to = *name;
    return {};
  }

  build::checked read_profile(const yaml_node::member& member) {
    auto profile = settings_in(section_of(pb::ObjectRef::VM), member, false);
    if (!profile) return tl::unexpected(profile.error());
    const auto [at, is_new] = profiles_.emplace(member.key->text, std::move(*profile));
    if (is_new) return {};
    return invalid(*member.key, "profile " + build::quoted(member.key->text) +
                                    " is declared twice, first at " + at->second.place);
  }

  build::checked read_shared(const yaml_node::member& member) {
    const auto& key = member.key->text;
    if (key == "stack") return read_name(member, out_.stack);
    if (key == "tenant") return read_name(member, out_.tenant);
    if (key == "profiles") return for_each(*member.value, key, &stack_reader::read_profile);
    std::vector<std::string> known{"stack", "tenant", "profiles"};
    for (const auto& one : sections()) known.emplace_back(one.name);
    if (key == "$schema" || key.starts_with("x-") || std::ranges::count(known, key) != 0) return {};
    return unknown_key(*member.key, "section", known);
  }

  build::checked read_objects(const yaml_node::member& member) {
    const auto of = std::ranges::find(sections(), member.key->text, &section::name);
    const bool is_empty_list = member.value->is == node_shape::list && member.value->items.empty();
    if (of == sections().end() || is_empty_list) return {};
    return for_each(*member.value, member.key->text, [&](auto&, const yaml_node::member& object) {
      if (of->kind == pb::ObjectRef::GRANT) return read_grants(object);
      return settings_in(*of, object, of->kind == pb::ObjectRef::VM).and_then([&](declaration is) {
        return declare(*of, *object.key, std::move(is));
      });
    });
  }

  /// Reads `USER: ROLE`, or `USER: {TENANT: ROLE}`.
  build::checked read_grants(const yaml_node::member& user) {
    const auto& of = section_of(pb::ObjectRef::GRANT);
    const auto grant = [&](const std::string& in_tenant, const yaml_node& node) {
      return text_of(node, "a role").and_then([&](const std::string& role) {
        declaration is{.values = {{"role", {role}}}, .place = place_of(node)};
        if (!in_tenant.empty() || role == "auditor")
          is.values["tenant"] = {in_tenant.empty() ? "*" : in_tenant};
        return declare(of, *user.key, std::move(is));
      });
    };
    if (user.value->is != node_shape::map) return grant({}, *user.value);
    return for_each(*user.value, {}, [&](auto&, const yaml_node::member& one) {
      if (one.key->text.empty()) return build::checked{invalid(*one.key, "the tenant is empty")};
      return grant(one.key->text, *one.value);
    });
  }

  build::checked declare(const section& of, const yaml_node& key, declaration is) {
    std::erase_if(is.values, [](const auto& one) { return one.second.empty(); });
    const bool has_owner = of.key("tenant") != nullptr && of.kind != pb::ObjectRef::NETWORK;
    const bool is_group =
        of.kind == pb::ObjectRef::GRANT && key.text.find(':') != std::string::npos;
    const auto names = is_group ? std::vector{key.text} : expand_braces(in_lower_case(key.text));
    if (!names) return invalid(key, names.error().message, names.error().hint);
    const auto named = is.values.contains("tenant") ? in_lower_case(is.values["tenant"][0]) : "";
    if (of.is_per_tenant)
      is.values.erase("tenant");
    else if (has_owner && named.empty() && !out_.tenant.empty())
      is.values["tenant"] = {out_.tenant};
    if (of.is_per_tenant) {
      const auto own = tenant_in(names->front());
      shorten_vm_names(
          is.values,
          !own.empty() ? own
                       : tenant_or_default(named.empty() ? std::string_view{out_.tenant} : named));
    }
    const auto shared = std::make_shared<const declaration>(std::move(is));
    bytes_ += names->size() * bytes_of_settings(shared->values);
    if (bytes_ > stack_bytes_max || out_.objects.size() + names->size() > stack_objects_max)
      return too_large_error();
    for (const auto& name : *names) {
      object_id id{of.kind, {}, name};
      if (const auto own = of.is_per_tenant && !is_group ? tenant_in(name) : ""; !own.empty())
        id = {of.kind, std::string{own}, name.substr(own.size() + 1)};
      else if (of.is_per_tenant)
        id.tenant = tenant_or_default(named.empty() ? out_.tenant : named);
      if (of.is_per_tenant && !named.empty() && named != id.tenant)
        return invalid(key, build::quoted(name) + " names another tenant than its key `tenant`");
      if (const auto [first, is_new] = places_.emplace(id, shared->place); !is_new)
        return invalid(key,
                       printable(id.label()) + " is declared twice, first at " + first->second);
      out_.objects.push_back({std::move(id), shared});
    }
    return {};
  }

  static constexpr std::size_t variables_shown_max = 100;
  const local_context* local_;
  const std::string implied_tenant_;
  std::set<std::string> variables_;  // those that were substituted, with their keys
  const stack_source* source_ = nullptr;
  std::map<std::string, declaration> profiles_;
  std::map<object_id, std::string> places_;
  std::size_t read_bytes_ = 0;  // of the values in the files, with variables, files and profiles
  std::size_t bytes_ = 0;       // of all objects
  stack_definition out_;
};

/// Returns true if a command stands in the last clause of the text, outside backticks.
bool has_bare_command(std::string_view text) {
  const auto clause = text.substr(text.find_last_of("`;") + 1);
  return std::ranges::any_of(command_table(), [&](const command_spec& c) {
    return !c.group.empty() && clause.find(c.name() + " ") != std::string_view::npos;
  });
}

}  // namespace

error declaration::locate(const object_id& id, error e) const {
  const auto& keys = section_of(id.kind).keys;
  for (auto* text : {&e.message, &e.hint})
    for (auto dashes = text->find("--"); dashes != std::string::npos;
         dashes = text->find("--", dashes + 1)) {
      const auto end = text->find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-", dashes);
      const auto flag = text->substr(dashes, end - dashes);
      const auto key = std::ranges::find(keys, flag, [](const auto& k) { return k.flag.name; });
      const auto before = std::string_view{*text}.substr(0, dashes);
      // Commands in backticks and the user's own text in quotes stay as they are.
      if (key == keys.end() || std::ranges::count(before, '`') % 2 != 0 ||
          std::ranges::count(before, '"') % 2 != 0 || (text == &e.hint && has_bare_command(before)))
        continue;
      text->replace(dashes, flag.size(), key->name);
    }
  const auto at = e.details.flag.empty() ? places.end() : places.find(key_of_flag(e.details.flag));
  e.message =
      (at != places.end() ? at->second : place) + ": " + printable(id.label()) + ": " + e.message;
  return e;
}

tl::expected<stack_definition, error> parse_stack(std::span<const stack_source> sources,
                                                  const local_context* local,
                                                  std::string_view implied_tenant) {
  return stack_reader{local, implied_tenant}.read(sources);
}

}  // namespace blixard::cli
