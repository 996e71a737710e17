// Writes the cluster's objects as a stack file; see stack_views.hpp.
#include <algorithm>
#include <set>

#include "messages/domain/vm_defaults.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/stacks/object_plan.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/commands/stacks/stack_views.hpp"
#include "runtime/cli/commands/stacks/yaml.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/model/known_images.hpp"

namespace blixard::cli {
namespace {

using exported_kind = pb::ObjectRef;

std::string with_variables_escaped(std::string text) {
  for (auto at = text.find("${"); at != std::string::npos; at = text.find("${", at + 3))
    text.insert(at, "$");
  return text;
}

/// Appends directly, because inserting into an ordered object searches all earlier members.
void append_member(json& object, std::string key, json value) {
  if (object.is_null()) object = json::object();
  object.get_ref<json::object_t&>().emplace_back(std::move(key), std::move(value));
}

/// Writes KEY=VALUE pairs as a mapping, if all are such pairs and have different keys.
json exported_values(const key_spec& key, setting_values values) {
  auto pairs = json::object();
  for (auto& value : values) {
    const auto equals = value.find('=');
    if (equals != std::string::npos)
      pairs[value.substr(0, equals)] = with_variables_escaped(value.substr(equals + 1));
    value = with_variables_escaped(std::move(value));
  }
  return key.has_pairs() && pairs.size() == values.size() ? pairs : values_json(key, values);
}

/// Writes the values in the form of key_spec::type().
json typed_values(const key_spec& key, setting_values values) {
  if (key.type() == "map" || key.type() == "boolean")
    return exported_values(key, std::move(values));
  for (auto& value : values) value = with_variables_escaped(std::move(value));
  return key.type() == "list" ? json(values) : json(values.front());
}

/// Removes what a new VM would get anyway, and adds the state.
void shorten_vm_settings(const pb::Vm& vm, const node_names& nodes, settings& all) {
  const auto drop_if = [&](const std::string& key, const std::string& value) {
    if (value_in(all, key) == value) all.erase(key);
  };
  const bool boots_own_system =
      all.contains("image") || all.contains("cdrom") || all.contains("disk_image");
  // These two change the defaults of other settings.
  if (!all.contains("os") && !all.contains("on_exit"))
    for (const auto& [key, value] : settings_of(pb::Vm{})) {
      if (key == "memory" && model::find_known_image(vm.spec().image()) != nullptr) continue;
      if (!section_of(exported_kind::VM).key(key)->is_chosen) drop_if(key, value.front());
    }
  for (const auto& key : section_of(exported_kind::VM).keys)
    if (key.name.starts_with("health_") && key.of_vm != nullptr)
      drop_if(key.name, key.of_vm->parser == model::syntax::seconds
                            ? seconds_setting(key.of_vm->default_value)
                            : std::to_string(key.of_vm->default_value));
  drop_if("pool", "default");
  drop_if("replicas", vm.spec().backend() == pb::BACKEND_PROCESS ? "1" : "2");
  if (!boots_own_system) drop_if("firmware", "bios");
  if (!boots_own_system) all.erase("screen");
  if (boots_own_system || all.contains("command") || vm.spec().backend() == pb::BACKEND_AUTO)
    all.erase("backend");
  if (all.contains("node")) all["node"] = {nodes.of(vm.spec().placement().node())};
  if (vm.has_after_power_on() && vm.after_power_on() == pb::DESIRED_RUNNING) return;
  const bool is_resting = vm.has_after_power_on() || vm.has_suspension() ||
                          vm.desired() == pb::DESIRED_PAUSED || vm.phase() == pb::PHASE_FAILED;
  if (is_resting || vm.desired() == pb::DESIRED_STOPPED)
    all["state"] = {is_resting ? "any" : "stopped"};
}

class exporter {
 public:
  exporter(const cluster_objects& cluster, export_filter filter, bool as_json)
      : cluster_(cluster), filter_(std::move(filter)), as_json_(as_json) {
    const auto slash = filter_.stack.find('/');
    tenant_ = slash == std::string::npos ? filter_.tenant : filter_.stack.substr(0, slash);
    if (!filter_.stack.empty()) document_["stack"] = filter_.stack.substr(slash + 1);
    if (!tenant_.empty() && tenant_ != "*") document_["tenant"] = tenant_;
  }

  exported_stack run() {
    std::vector<std::pair<object_id, settings>> all;
    for (const auto& [id, object] : cluster_.all()) {  // VMs come before what they use
      auto values = object.values();
      if (!is_selected(id, object, values)) continue;
      for (const auto& [key, kind] : {std::pair{"network", exported_kind::NETWORK},
                                      {"image", exported_kind::IMAGE},
                                      {"cdrom", exported_kind::IMAGE}})
        if (id.kind == exported_kind::VM && values.contains(key))
          for (const auto& name : values[key]) used_.insert({kind, {}, name});
      if (id.kind == exported_kind::VM && depends_on_more(*object.vm)) incomplete_.add(id.label());
      if (id.kind == exported_kind::VM) {
        shorten_vm_settings(*object.vm, cluster_.nodes(), values);
        for (auto& [key, addresses] : assigned_addresses_of(*object.vm))
          values[key] = std::move(addresses);
      }
      all.emplace_back(id, std::move(values));
    }
    std::ranges::stable_sort(all, [](const auto& a, const auto& b) {
      return a.first.tenant != b.first.tenant ? a.first.tenant < b.first.tenant
                                              : natural_less(a.first.name, b.first.name);
    });
    for (const auto& of : sections())
      for (auto& [id, values] : all)
        if (id.kind == of.kind) add(of, id, values);
    if (as_json_)
      return {document_.dump(2, ' ', false, json::error_handler_t::replace) + "\n", omissions(" "),
              all.empty()};
    std::string comments;
    for (const auto& text : omissions("\n# ")) comments += "# " + text + "\n";
    return {comments + yaml_text(document_), {}, all.empty()};
  }

 private:
  [[nodiscard]] std::vector<std::string> omissions(const std::string& line_break) const {
    std::vector<std::string> out;
    if (!with_secrets_.empty()) out.push_back("Secrets are omitted: " + with_secrets_.text());
    if (!without_url_.empty())
      out.push_back("Images without a URL are omitted: " + without_url_.text());
    if (!incomplete_.empty())
      out.push_back(
          "These come from a snapshot, a backup, an import or a deleted image, or start after a" +
          line_break + "deleted VM: " + incomplete_.text());
    return out;
  }

  [[nodiscard]] bool is_selected(const object_id& id, const existing_object& object,
                                 const settings& values) const {
    if (id.kind == exported_kind::VM && object.vm->desired() == pb::DESIRED_DELETED) return false;
    if (filter_.object) return id == *filter_.object;
    if (!filter_.stack.empty())
      return object.meta.stack() == filter_.stack ||
             (cluster_.role_in("*") < pb::ROLE_OPERATOR &&
              object.meta.stack().ends_with("/" + filter_.stack));
    if (id.kind == exported_kind::NETWORK && id.name == default_network &&
        values == settings{{"subnet", {default_subnet}}})
      return false;
    if (filter_.tenant.empty() || used_.contains(id)) return true;
    if (id.kind == exported_kind::NETWORK)
      return values.contains("tenant") && std::ranges::count(values.at("tenant"), tenant_) != 0;
    return (id.kind == exported_kind::QUOTA ? id.name : owner_of(id, values)) == tenant_;
  }

  /// Returns true if the file alone could not create the VM in another cluster.
  [[nodiscard]] bool depends_on_more(const pb::Vm& vm) const {
    const auto& spec = vm.spec();
    const auto* image = cluster_.image(spec.image());
    const auto is_gone = [&](const std::string& name) {
      return cluster_.find({exported_kind::VM, spec.tenant(), name}) == nullptr;
    };
    return (!spec.image().empty() &&
            (image == nullptr || image->has_source() || image->passing())) ||
           std::ranges::any_of(spec.after(), is_gone);
  }

  [[nodiscard]] static std::string owner_of(const object_id& id, const settings& values) {
    if (!id.tenant.empty()) return id.tenant;
    return values.contains("tenant") ? value_in(values, "tenant")
                                     : section_of(id.kind).key("tenant")->by_default;
  }

  void add(const section& of, const object_id& id, settings& values) {
    if (id.kind == exported_kind::IMAGE && !values.contains("url") && !filter_.object)
      return without_url_.add(id.name);
    auto& to = document_[std::string{of.name}];
    if (id.kind == exported_kind::GRANT) {
      to[id.name][id.tenant] = value_in(values, "role");
      return;
    }
    // The file's tenant is the default of these kinds.
    if (!tenant_.empty() && !of.is_per_tenant && of.kind != exported_kind::NETWORK &&
        of.key("tenant")) {
      values["tenant"] = {owner_of(id, values)};
      if (value_in(values, "tenant") == tenant_) values.erase("tenant");
    }
    auto object = json::object();
    bool has_secrets =
        id.kind == exported_kind::POLICY && (values.contains("to") || values.contains("from"));
    for (const auto& key : of.keys)
      if (const auto found = values.find(key.name); found != values.end() && key.is_secret)
        has_secrets = true;
      else if (found != values.end())
        object[key.name] = (as_json_ ? typed_values : exported_values)(key, found->second);
    if (has_secrets) with_secrets_.add(id.label());
    const bool is_implied = id.tenant.empty() || id.tenant == tenant_or_default(tenant_);
    append_member(to, is_implied ? id.name : id.tenant + "/" + id.name, std::move(object));
  }

  const cluster_objects& cluster_;
  const export_filter filter_;
  const bool as_json_;
  std::string tenant_;  // the file's
  std::set<object_id> used_;
  json document_ = json::object();
  name_list with_secrets_;
  name_list without_url_;
  name_list incomplete_;
};

}  // namespace

exported_stack export_stack(const cluster_objects& cluster, const export_filter& filter,
                            bool as_json) {
  return exporter{cluster, filter, as_json}.run();
}

}  // namespace blixard::cli
