#include "runtime/api/result_schemas.hpp"

#include <algorithm>
#include <array>
#include <memory>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/commands/data/disk_recover.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/model/vm_settings.hpp"

namespace blixard::api {
namespace {

using json = nlohmann::ordered_json;
using google::protobuf::FieldDescriptor;
using google::protobuf::Message;

/// A value of cli::contract::result, and the field of pb::Answer that it is rendered from.
struct kind_of_result {
  std::string_view name;
  std::string_view field;
  std::string_view member = "result";  // of the JSON answer
};

// An item type must come before the list that contains it.
constexpr auto kinds_of_results = std::to_array<kind_of_result>({
    {"Vm", "vm"},
    {"VmList", "vms"},
    {"VmSearch", "vms"},
    {"Explanation", "decision"},
    {"Output", "guest_output"},
    {"Copied", "guest_piece"},
    {"Lines", "lines"},
    {"Disk", "disks"},
    {"DiskList", "disks"},
    {"PoolList", "pools"},
    {"Image", "images"},
    {"BackupList", "store_report"},
    {"BackupRuns", "vm"},
    {"BackupTest", "job"},
    {"AttachedBackup", "job"},
    {"BackupFiles", "backup_files"},
    {"Policy", "policies"},
    {"PolicyList", "policies"},
    {"TrashList", "trash"},
    {"Network", "networks"},
    {"NetworkList", "networks"},
    {"Rule", "rules"},
    {"RuleList", "rules"},
    {"Service", "services"},
    {"ServiceList", "services"},
    {"Node", "nodes"},
    {"NodeList", "nodes"},
    {"ClusterStatus", "status"},
    {"ProblemList", "status"},
    {"Forecast", "forecast"},
    {"Maintenance", "maintenance"},
    {"RebalancePlan", "rebalance"},
    {"Members", "joined"},
    {"Digest", "digest"},
    {"Paths", "paths"},
    {"Key", "kv"},
    {"KeyList", "kv_items"},
    {"Quota", "quotas"},
    {"QuotaList", "quotas"},
    {"Access", "access"},
    {"AccessList", "access"},
    {"Offboarding", "offboarding"},
    {"Caller", "caller"},
    {"Sso", "sso"},
    {"NewToken", "tokens"},
    {"Invitations", "tokens"},
    {"TokenList", "tokens"},
    {"EventList", "events"},
    {"NotificationTarget", "notifiers"},
    {"NotificationTargetList", "notifiers"},
    {"Task", "tasks"},
    {"TaskList", "tasks"},
    {"VmTop", "top"},
    {"VmFigures", "figures"},
    {"NodeTop", "top"},
    {"Caches", "caches"},
    {"Plan", "plan"},
    {"StackList", "kv_items"},
    {"KeyVersion", "kv"},
    {"ImportReport", "import_report"},
    {"PowerOff", "power_off"},
    {"Hotpaths", "lines"},
    {"Rescue", "rescue", "rescue"},
    {"MigrationPreview", "migration", "migration"},
});

constexpr std::string_view any_text = "any";  // an object with this key is a map
constexpr int sample_depth_max = 6;

// ---------------------------------------------------------------- samples

void fill(Message& m, const sample_rule& rule, int depth);

/// Sets a field, or adds an item to it.
void fill_field(Message& m, const FieldDescriptor* f, int n, const sample_rule& rule, int depth) {
  const auto* r = m.GetReflection();
  const bool many = f->is_repeated();
  const auto positive = static_cast<std::uint32_t>(n);
  switch (f->cpp_type()) {
    case FieldDescriptor::CPPTYPE_INT32:
      return many ? r->AddInt32(&m, f, n) : r->SetInt32(&m, f, n);
    case FieldDescriptor::CPPTYPE_INT64:
      return many ? r->AddInt64(&m, f, n) : r->SetInt64(&m, f, n);
    case FieldDescriptor::CPPTYPE_UINT32:
      return many ? r->AddUInt32(&m, f, positive) : r->SetUInt32(&m, f, positive);
    case FieldDescriptor::CPPTYPE_UINT64:
      return many ? r->AddUInt64(&m, f, positive) : r->SetUInt64(&m, f, positive);
    case FieldDescriptor::CPPTYPE_DOUBLE:
      return many ? r->AddDouble(&m, f, n) : r->SetDouble(&m, f, n);
    case FieldDescriptor::CPPTYPE_FLOAT:
      return many ? r->AddFloat(&m, f, static_cast<float>(n))
                  : r->SetFloat(&m, f, static_cast<float>(n));
    case FieldDescriptor::CPPTYPE_BOOL:
      return many ? r->AddBool(&m, f, n != 0) : r->SetBool(&m, f, n != 0);
    case FieldDescriptor::CPPTYPE_ENUM: {
      const auto* value = f->enum_type()->value(n % f->enum_type()->value_count());
      return many ? r->AddEnum(&m, f, value) : r->SetEnum(&m, f, value);
    }
    case FieldDescriptor::CPPTYPE_STRING: {
      const std::string text{n != 0 ? any_text : ""};
      return many ? r->AddString(&m, f, text) : r->SetString(&m, f, text);
    }
    case FieldDescriptor::CPPTYPE_MESSAGE:
      if (depth < sample_depth_max)
        fill(many ? *r->AddMessage(&m, f) : *r->MutableMessage(&m, f), rule, depth + 1);
  }
}

void fill(Message& m, const sample_rule& rule, int depth) {
  const auto* type = m.GetDescriptor();
  for (int i = 0; i < type->field_count(); ++i)
    if (const auto n = rule(*type->field(i))) fill_field(m, type->field(i), *n, rule, depth);
}

/// Returns a command with this result, preferably one that only shows it.
cli::invocation command_for(const kind_of_result& kind) {
  const auto* found = &cli::command_table().front();  // any command renders the other members
  bool is_found = false;
  for (const auto& c : cli::command_table())
    if (std::ranges::count(cli::split_choices(c.declares.result), kind.name) != 0 &&
        (!std::exchange(is_found, true) || c.verb == "show"))
      found = &c;
  CHECK(is_found || kind.member != "result");
  return {.spec = found, .args = std::vector(found->args.size(), std::string{any_text})};
}

json sample_of(const kind_of_result& kind, const cli::invocation& command,
               const sample_rule& rule) {
  auto answer = std::make_shared<pb::Answer>();
  const auto* field = pb::Answer::descriptor()->FindFieldByName(std::string(kind.field));
  CHECK(field != nullptr);
  auto& result = *pb::Answer::GetReflection()->MutableMessage(answer.get(), field);
  const auto* items = result.GetDescriptor()->FindFieldByName("items");
  if (items == nullptr) items = result.GetDescriptor()->FindFieldByName("nodes");
  // Some views render a list of one item as that item.
  const auto is_other = [&](const FieldDescriptor& f) {
    return &f != items ? rule(f) : std::nullopt;
  };
  fill(result, is_other, 0);
  for (int i = kind.name.ends_with("List") ? 2 : 1; items != nullptr && i > 0; --i)
    fill_field(result, items, 1, rule, 0);
  auto out = std::move(cli::json_of({.answer = answer}, &command).at(std::string{kind.member}));
  if (command.spec->verb == "show")  // list items do not have these
    for (const auto* key : {"settings", "secret_settings"}) out.erase(key);
  return out;
}

bool is_message(const FieldDescriptor& f) { return f.message_type() != nullptr; }

std::vector<sample_rule> built_in_rules() {
  return {[](const FieldDescriptor& /*f*/) { return 1; },
          [](const FieldDescriptor& f) { return is_message(f) ? std::optional{0} : std::nullopt; },
          [](const FieldDescriptor& f) {
            return is_message(f) && f.is_repeated() ? std::optional{0} : std::nullopt;
          }};
}

// ---------------------------------------------------------------- schemas

using value_list = std::vector<const json*>;

json schema_from(value_list values);

/// A key is required if all objects have it.
void describe_members(const value_list& objects, json& to) {
  nlohmann::ordered_map<std::string, value_list> members;
  for (const auto* object : objects)
    for (const auto& [key, value] : object->get_ref<const json::object_t&>())
      members[key.empty() ? std::string{any_text} : key].push_back(&value);
  if (members.empty() || members.count(std::string{any_text}) != 0) {
    to["additionalProperties"] = schema_from(members[std::string{any_text}]);
    return;
  }
  auto required = json::array();
  auto& properties = to["properties"];
  for (const auto& [key, values] : members) {
    properties[key] = schema_from(values);
    if (values.size() == objects.size()) required.push_back(key);
  }
  if (!required.empty()) to["required"] = std::move(required);
}

/// Derives a schema from the values that the samples have in one place.
json schema_from(value_list values) {
  const bool is_nullable = std::erase_if(values, [](const json* v) { return v->is_null(); }) != 0;
  auto out = json::object();
  if (values.empty()) return out;
  const bool is_integer = std::ranges::all_of(values, &json::is_number_integer);
  out["type"] = is_integer ? "integer" : values.front()->type_name();
  if (is_integer) out["format"] = "int64";
  if (values.front()->is_object()) describe_members(values, out);
  if (values.front()->is_array()) {
    value_list items;
    for (const auto* array : values)
      for (const auto& item : *array) items.push_back(&item);
    out["items"] = schema_from(std::move(items));
  }
  if (is_nullable) out["nullable"] = true;
  return out;
}

json of_type(const char* type) { return {{"type", type}}; }
json integer() { return {{"type", "integer"}, {"format", "int64"}}; }
json array_of(json items) { return {{"type", "array"}, {"items", std::move(items)}}; }
json map_of(json values) {
  return {{"type", "object"}, {"additionalProperties", std::move(values)}};
}

json or_null(json schema) {
  schema["nullable"] = true;
  return schema;
}

/// The first `required_count` properties are required.
json object_with(json properties, std::size_t required_count) {
  json out{{"type", "object"}, {"properties", std::move(properties)}};
  auto required = json::array();
  for (const auto& one : out["properties"].items())
    if (required.size() < required_count) required.push_back(one.key());
  if (!required.empty()) out["required"] = std::move(required);
  return out;
}

json page_of(const char* key, std::string_view item) {
  return object_with({{key, array_of(schema_named(item))},
                      {"truncated", of_type("boolean")},
                      {"next", of_type("string")}},
                     3);
}

/// Returns the properties of the object, or of the list's items, at the end of a path of keys.
json& members_at(json& schema, std::initializer_list<const char*> path = {}) {
  auto* out = &schema.at("properties");
  for (const auto* key : path) {
    auto& next = out->at(key);
    out = &(next.contains("items") ? next["items"] : next).at("properties");
  }
  return *out;
}

}  // namespace

json reference_to(std::string_view what) { return {{"$ref", "#/components/" + std::string(what)}}; }

json schema_named(std::string_view name) { return reference_to("schemas/" + std::string{name}); }

json any_object() { return map_of(true); }

result_schemas::result_schemas(std::span<const sample_rule> more_rules) {
  auto rules = built_in_rules();
  rules.insert(rules.end(), more_rules.begin(), more_rules.end());
  for (const auto& kind : kinds_of_results) {
    const auto command = command_for(kind);
    std::vector<json> samples;
    samples.reserve(rules.size());
    value_list values;
    for (const auto& rule : rules)
      values.push_back(&samples.emplace_back(sample_of(kind, command, rule)));
    auto schema = schema_from(std::move(values));
    for (auto& part : members_at(schema)) refer_to_named(part);
    named_[std::string(kind.name)] = std::move(schema);
  }
  describe_maps();
  add_unsampled_keys();
  add_assembled_results();
}

void result_schemas::describe_maps() {
  const auto figure = or_null(of_type("number"));
  members_at(named_["ClusterStatus"], {"summary"})["vms_by_phase"] = map_of(integer());
  members_at(named_["VmTop"], {"vms"})["figures"] = map_of(figure);
  members_at(named_["VmFigures"])["figures"] = map_of(figure);
  auto& node = members_at(named_["NodeTop"], {"nodes"});
  node["figures"] = map_of(figure);
  for (const auto* period : {"hour", "day"}) {
    members_at(named_["VmFigures"], {period})["figures"] = map_of(array_of(figure));
    node[period] = members_at(named_["VmFigures"])[period];  // only with --node
  }
  // These are the parameters of the object's `set`.
  for (const auto* name :
       {"Vm", "Disk", "Network", "Service", "Policy", "Quota", "NotificationTarget", "Sso"}) {
    members_at(named_[name])["settings"] = any_object();
    members_at(named_[name])["secret_settings"] = map_of(array_of(of_type("string")));
  }
}

void result_schemas::add_unsampled_keys() {
  const auto text = of_type("string");
  auto& vm = members_at(named_["Vm"]);
  vm["cpu"]["nullable"] = true;  // null for a process VM
  vm["job"]["properties"]["exit_code"] = or_null(integer());
  vm["next_start"].erase("required");
  vm["next_start"]["properties"]["cdroms"] = array_of(text);
  for (const auto& setting : model::vm_settings())
    if (!setting.label.empty() && setting.change == model::effect::next_start) {
      const auto value = cli::setting_json(setting, {});
      vm["next_start"]["properties"][setting.api_name()] = schema_from({&value});
    }
  auto& disk = members_at(named_["Disk"]);
  disk["copies"] = members_at(named_["DiskList"], {"disks"})["copies"] =
      members_at(named_["Vm"], {"disks"})["copies"];
  disk["saved"] = array_of(
      object_with({{"node", integer()}, {"blocks", integer()}, {"time_ms", integer()}}, 3));
  members_at(named_["TrashList"], {"vms"})["kept_until_ms"] = or_null(integer());
  for (auto* policy :
       {&members_at(named_["Policy"]), &members_at(named_["PolicyList"], {"policies"})}) {
    (*policy)["cluster_state"] = or_null((*policy)["covers"]["items"]);
    (*policy)["standby"] = or_null(object_with({{"from", text},
                                                {"cluster", text},
                                                {"pool", text},
                                                {"map_pool", array_of(text)},
                                                {"map_network", array_of(text)},
                                                {"late_after_seconds", integer()},
                                                {"fits", of_type("boolean")},
                                                {"listed_ms", integer()},
                                                {"trouble", text}},
                                               9));
  }
  for (const auto* name : {"ClusterStatus", "ProblemList"})
    members_at(named_[name], {"problems"})["silence"]["nullable"] = true;
  auto& event = members_at(named_["EventList"], {"events"});
  event["exit_code"] = or_null(integer());
  event["output"] = array_of(text);
  // These keys appear only for data that is not UTF-8.
  for (const auto* key : {"stdout_base64", "stderr_base64"})
    members_at(named_["Output"])[key] = text;
  for (const auto* key : {"key_base64", "value_base64"}) members_at(named_["Key"])[key] = text;
  members_at(named_["KeyList"])["next_base64"] = text;
}

void result_schemas::add_assembled_results() {
  const auto text = of_type("string");
  const auto found = cli::found_json({{.ids = {""}, .networks = {""}, .nodes = {0}}});
  named_["FoundDisks"] = object_with({{"found", schema_from({&found})}}, 1);
  members_at(named_["DiskList"])["found"] = schema_from({&found});
  named_["ImageList"] = page_of("images", "Image");
  named_["SnapshotList"] = page_of("snapshots", "Image");
  named_["EachVm"] = object_with({{"vms", array_of(object_with({{"name", text},
                                                                {"op", text},
                                                                {"error", schema_named("Error")},
                                                                {"index", integer()},
                                                                {"warnings", array_of(text)},
                                                                {"rescue", schema_named("Rescue")},
                                                                {"result", schema_named("Vm")}},
                                                               2))}},
                                 1);
  named_["Export"] = named_["Report"] = object_with({{"text", text}}, 1);
  named_["StartedTask"] = {
      {"description", "the task, with no_wait; in a dry run, the task that would start"},
      {"anyOf", json::array({object_with({{"task", integer()}, {"text", text}}, 2),
                             schema_named("TaskList")})}};
  // The result of a task with several steps has the task's ID.
  for (const auto* result : {"EachVm", "Members", "NodeList", "PowerOff", "RebalancePlan"})
    members_at(named_[result])["task"] = integer();
  named_["SignIn"] = object_with({{"url", text}}, 1);
  named_["Done"] = object_with({{"text", text}}, 0);
  named_["Done"]["additionalProperties"] = false;
}

void result_schemas::refer_to_named(json& schema) const {
  if (!schema.contains("items")) return;
  for (const auto& known : named_.items())
    if (schema["items"] == known.value()) schema["items"] = schema_named(known.key());
}

json result_schemas::of(const cli::command_spec& command) const {
  auto names = cli::split_choices(command.declares.result);
  if (cli::takes_several_vms(command)) names.emplace_back("EachVm");
  if (names.empty()) names.emplace_back("Done");
  auto all = json::array();
  for (const auto& name : names) {
    CHECK(named_.contains(name));
    all.push_back(schema_named(name));
  }
  return all.size() == 1 ? all.front() : json{{"anyOf", std::move(all)}};
}

}  // namespace blixard::api
