#include "runtime/api/openapi.hpp"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "messages/errc.hpp"
#include "runtime/api/edit_rules.hpp"
#include "runtime/api/least_roles.hpp"
#include "runtime/api/result_schemas.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/stacks/stack_file.hpp"
#include "runtime/cli/commands/vm/screen.hpp"
#include "runtime/cli/core/confirmation.hpp"
#include "runtime/model/known_images.hpp"

namespace blixard::api {
namespace {

using json = nlohmann::ordered_json;

/// The parts of the document that are not derived from the command table.
constexpr std::string_view document_template = R"json({
  "openapi": "3.0.3",
  "info": {"title": "Blixard", "description": "Blixard's commands over HTTP. Any node serves the whole cluster."},
  "servers": [{"url": "/"}],
  "security": [{"token": []}, {"cookie": [], "sessionKey": []}],
  "paths": {},
  "components": {
    "securitySchemes": {
      "token": {"type": "http", "scheme": "bearer", "description": "a token from `token create NAME`"},
      "cookie": {"type": "apiKey", "in": "cookie", "name": "__Host-blixard"},
      "sessionKey": {"type": "apiKey", "in": "header", "name": "Blixard-Session-Key",
        "description": "the response header of the same name from /v1/login"}},
    "parameters": {
      "IdempotencyKey": {"name": "Idempotency-Key", "in": "header",
        "description": "repeating a request with the same key returns the first response",
        "schema": {"type": "string", "minLength": 1, "maxLength": 255}},
      "IfMatch": {"name": "If-Match", "in": "header",
        "description": "change the object only if it still has this ETag", "schema": {"type": "string"}},
      "LastEventId": {"name": "Last-Event-ID", "in": "header",
        "description": "resume after this log index", "schema": {"type": "string"}}},
    "responses": {
      "Failed": {"description": "the command failed (op: fail), or its outcome is unknown (op: info)",
        "content": {"application/json": {"schema": {"$ref": "#/components/schemas/Failure"}}}}},
    "schemas": {
      "Consequences": {"type": "object", "required": ["kind", "sentences"],
        "description": "what the command of a dry run would stop or destroy; absent if it is harmless",
        "properties": {"kind": {"type": "string", "enum": ["stops", "destroys"]},
          "sentences": {"type": "array", "items": {"type": "string"}}}},
      "Error": {"type": "object", "required": ["code", "message"], "properties": {
        "code": {"type": "string", "enum": []}, "message": {"type": "string"},
        "hint": {"type": "string"}, "retry_after_ms": {"type": "integer"},
        "flag": {"type": "string", "description": "the x-flag of the parameter that is at fault, if that is known"},
        "names": {"type": "array", "items": {"type": "string"},
          "description": "the names of the objects that are missing or in the way, if they are known"}}}}}})json";

json json_content(json schema) { return {{"application/json", {{"schema", std::move(schema)}}}}; }

json file_content() {
  return {{"application/octet-stream", {{"schema", {{"type", "string"}, {"format", "binary"}}}}}};
}

json schema_of(const parameter& m) {
  json one{{"type", m.type == parameter::value::toggle   ? "boolean"
                    : m.type == parameter::value::number ? "integer"
                                                         : "string"}};
  if (m.flag == cli::document_flag) return {{"oneOf", json::array({one, any_object()})}};
  if (m.type == parameter::value::number) one["format"] = "int64";
  const auto choices = cli::split_choices(m.choices);
  if (!choices.empty()) one["enum"] = choices;
  if (!m.format.pattern.empty()) one["pattern"] = m.format.pattern;
  if (const auto number = parse_unsigned(m.format.example); m.type == parameter::value::number)
    one.update({{"minimum", 0}, {"example", number.value_or(1)}});
  else if (!m.format.example.empty())
    one["example"] = m.format.example;
  // Other defaults are descriptions, or depend on the cluster.
  if (!m.repeated && std::ranges::count(choices, m.declared.by_default) != 0)
    one["default"] = m.declared.by_default;
  if (const auto number = parse_unsigned(m.declared.by_default);
      number && m.type == parameter::value::number)
    one["default"] = *number;
  return m.repeated
             ? json{{"type", "array"}, {"items", std::move(one)}, {"maxItems", request_items_max}}
             : one;
}

/// Adds the description, and what a form needs to show the parameter.
void describe(const parameter& m, json& to) {
  const auto add = [&to](const char* key, std::string_view value) {
    if (!value.empty()) to[key] = value;
  };
  add("description", m.help);
  add("x-flag", m.flag);
  add("x-value", m.declared.value);
  add("x-help", m.declared.help);
  add("x-default", m.declared.by_default);
  add("x-effect", m.declared.effect);
  add("x-group", m.declared.group);
  if (m.declared.level) to["x-feature-level"] = *m.declared.level;
  if (m.type == parameter::value::text_of_file) to["x-text-of-file"] = true;
  if (m.to != parameter::target::flag && m.to != parameter::target::argument)
    to["x-api-only"] = true;
}

json parameters_of(const route& r) {
  auto out = json::array();
  for (const auto& m : r.parameters) {
    json one{{"name", m.name}, {"in", "query"}, {"required", m.required}, {"schema", schema_of(m)}};
    describe(m, one);
    out.push_back(std::move(one));
  }
  if (r.type == route::kind::events) out.push_back(reference_to("parameters/LastEventId"));
  return out;
}

json body_of(const std::vector<parameter>& parameters, const cli::command_spec* command = nullptr) {
  json schema{{"type", "object"}, {"additionalProperties", false}, {"properties", json::object()}};
  for (const auto& m : parameters) {
    auto one = schema_of(m);
    describe(m, one);
    if (auto rule = command != nullptr ? edit_rule_of(*command, m.flag) : json(); !rule.is_null())
      one["x-edit"] = std::move(rule);
    schema["properties"][m.name] = std::move(one);
    if (m.required) schema["required"].push_back(m.name);
  }
  return {{"required", true}, {"content", json_content(std::move(schema))}};
}

/// Returns the schema of the envelope around `result`, or of a failure if `result` is null.
json envelope_of(const json& result) {
  const json number{{"type", "integer"}, {"format", "int64"}};
  const bool failed = result.is_null();
  json all{{"op", {{"type", "string"}, {"enum", cli::split_choices(failed ? "fail|info" : "ok")}}},
           {"index", number},
           {"term", number},
           {"node", number},
           {"dry_run", {{"type", "boolean"}}},
           {"result", failed ? any_object() : result},
           {"warnings", {{"type", "array"}, {"items", {{"type", "string"}}}}},
           {"notes", {{"type", "array"}, {"items", {{"type", "string"}}}}}};
  all["consequences"] = schema_named("Consequences");
  const auto vm = schema_named("Vm");
  if (failed || result == vm || (result.contains("anyOf") && result["anyOf"].front() == vm)) {
    all["rescue"] = schema_named("Rescue");
    all["migration"] = schema_named("MigrationPreview");
  }
  if (failed) all["error"] = schema_named("Error");
  return {{"type", "object"},
          {"required",
           failed ? json::array({"op", "error"}) : json::array({"op", "index", "term", "result"})},
          {"properties", std::move(all)}};
}

json responses_of(route::kind type, const json& result) {
  auto out = json::object();
  if (type == route::kind::console)
    out["101"] = {
        {"description", "a WebSocket: binary frames carry console data, text frames carry JSON"}};
  else if (type == route::kind::events)
    out["200"] = {{"description", "server-sent events: event, pulse, failure"},
                  {"content", {{"text/event-stream", {{"schema", {{"type", "string"}}}}}}}};
  else if (type == route::kind::download)
    out["200"] = {{"description", "the file"}, {"content", file_content()}};
  else
    out["200"] = {{"description", "success"}, {"content", json_content(envelope_of(result))}};
  out["default"] = reference_to("responses/Failed");
  return out;
}

/// `only_with` and `not_with` name parameters. See cli::consequence.
json consequence_of(const cli::command_spec& c) {
  const auto& declared = c.declares.causes;
  json out{{"kind", name_of(declared.kind)}};
  if (declared.kind == cli::harm::none) return out;
  out["sentence"] = declared.sentence;
  for (const auto& flag : cli::split_choices(declared.only_with))
    out["only_with"].push_back(cli::key_of_flag(flag));
  for (const auto& flag : cli::split_choices(declared.not_with))
    out["not_with"].push_back(cli::key_of_flag(flag));
  if (cli::takes_yes(c)) out["asks"] = declared.asks == cli::asking::by_name ? "name" : "yes";
  return out;
}

json operation_of(const route& r, const result_schemas& results) {
  auto id = r.path.substr(std::string_view("/v1/").size());
  std::ranges::replace(id, '/', '_');
  const bool follows = r.type == route::kind::events;
  const bool uploads = r.type == route::kind::upload;
  if (uploads && r.spec->group == "image") id = "image";
  json out{{"operationId", uploads ? id + "_upload" : id},
           {"tags", json::array({r.spec->group.empty() ? "tools" : r.spec->group})},
           {"summary", follows ? "stream events as they occur" : r.spec->summary}};
  if (!follows) out["x-usage"] = cli::usage_of(*r.spec);
  if (auto name = r.spec->name(); !follows) out["x-command"] = std::move(name);
  if (const auto level = r.spec->declares.level) out["x-feature-level"] = *level;
  const auto needs = least_role_of(r.spec->name(), r.reads);
  out["x-role"] = {{"role", needs.role}, {"all_tenants", needs.is_in_all_tenants}};
  if (!r.reads) out["x-consequence"] = consequence_of(*r.spec);
  if (r.spec->starts_task() && !r.has_file()) {
    auto& task = out["x-task"] = json::object();
    for (const auto& flag : cli::split_choices(r.spec->declares.has_steps_with))
      task[flag.starts_with('!') ? "or_without" : "only_with"].push_back(
          cli::key_of_flag(flag.substr(flag.find('-'))));
  }
  if (r.has_file()) out["x-file-argument"] = r.file_at;
  out["parameters"] = r.reads || uploads ? parameters_of(r)
                                         : json::array({reference_to("parameters/IdempotencyKey")});
  if (r.is_single_log_entry) out["parameters"].push_back(reference_to("parameters/IfMatch"));
  if (!r.reads)
    out["requestBody"] = uploads ? json{{"required", true}, {"content", file_content()}}
                                 : body_of(r.parameters, r.spec);
  out["responses"] = responses_of(r.type, results.of(*r.spec));
  if (cli::is_vm_screen(*r.spec)) {
    auto& content = out["responses"]["200"]["content"];
    content = json{{"image/png", content.front()}};
    out["responses"]["101"] = {{"description", "for a WebSocket request: the live screen, as VNC"}};
  }
  return out;
}

json cookie_operation(const char* id, const char* summary, const std::vector<parameter>& parameters,
                      const json& result) {
  return {{"operationId", id},
          {"tags", json::array({"tools"})},
          {"summary", summary},
          {"security", json::array()},
          {"requestBody", body_of(parameters)},
          {"responses", responses_of(route::kind::call, result)}};
}

}  // namespace

std::string openapi_text(std::string_view version) {
  const result_schemas results;
  auto paths = json::object();
  for (const auto& r : routes()) paths[r.path][r.method()] = operation_of(r, results);
  paths[std::string{import_path}]["put"]["requestBody"]["description"] =
      R"(A line of JSON, {"files": [{"name", "bytes"}], "headers": [], "disks": []}, and then the )"
      "bytes of each [offset, bytes] in `headers` and `disks`, counted through all files. While "
      "the response has `result.needs`, repeat the request with its `headers` and `disks`.";
  paths["/v1/login"]["post"] = cookie_operation(
      "login", "exchange a token for a session: a cookie and a key",
      {{.name = "token", .required = true}}, results.of(*find_route("/v1/whoami").value()->spec));
  paths["/v1/sign-in"]["post"] =
      cookie_operation("signIn", "a step of the web UI's single sign-on",
                       {{.name = "step", .choices = "probe|begin|finish", .required = true},
                        {.name = "code"},
                        {.name = "state"}},
                       schema_named("SignIn"));
  paths["/v1/logout"]["post"] =
      cookie_operation("logout", "end the session", {}, schema_named("Done"));

  auto out = json::parse(document_template);
  out["info"]["version"] = version;
  for (const auto& image : model::known_images())
    out["x-known-images"].push_back({{"name", image.name},
                                     {"memory_min_bytes", image.memory_min_bytes},
                                     {"disk_min_bytes", image.disk_min_bytes}});
  out["paths"] = std::move(paths);
  auto& schemas = out["components"]["schemas"];
  for (int code = 1; code < errc_count; ++code)
    schemas["Error"]["properties"]["code"]["enum"].push_back(to_string(static_cast<errc>(code)));
  schemas["Failure"] = envelope_of(nullptr);
  schemas.update(results.named());
  return out.dump();
}

}  // namespace blixard::api
