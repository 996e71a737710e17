#include "runtime/api/routes.hpp"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "messages/check.hpp"
#include "messages/http.hpp"
#include "runtime/api/caller.hpp"
#include "runtime/base/text/json_depth.hpp"
#include "runtime/base/text/suggest.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/stacks/stack_file.hpp"
#include "runtime/cli/core/aliases.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/model/vm_settings.hpp"

namespace blixard::api {
namespace {

using cli::action;
using cli::command_spec;
using cli::completes;
using cli::impact;
using cli::offered_in;
using cli::build::refuse;

// ---------------------------------------------------------------- building routes

bool takes_url(const cli::arg_spec& a) { return a.name.ends_with("|URL"); }

parameter parameter_of(const cli::arg_spec& a) {
  // new names: "job-{1..50}", no array
  const bool is_list = a.several && a.kind != completes::name;
  return {.name = takes_url(a) ? "url" : cli::key_of_flag(a.name),
          .to = parameter::target::argument,
          .type = takes_url(a) ? parameter::value::url : parameter::value::text,
          .choices = a.kind == completes::choice ? a.choices : "",
          .required = !a.optional && !is_list,
          .repeated = is_list || a.rest};
}

parameter parameter_of(const cli::flag_spec& f) {
  using value = parameter::value;
  const bool is_file = f.kind == completes::file;
  return {.name = cli::key_of_flag(f.name),
          .type = f.value.empty()                               ? value::toggle
                  : f.kind == completes::number || f.was_number ? value::number
                  : is_file                                     ? value::text_of_file
                                                                : value::text,
          .flag = f.name,
          .help = (is_file ? "the text of a " : "") + cli::description_of(f),
          .choices = f.kind == completes::choice ? f.choices : "",
          .repeated = f.repeated,
          .declared = f};
}

const command_spec& find_command_spec(std::string_view name) {
  const auto table = cli::command_table();
  const auto found = std::ranges::find(table, name, &command_spec::name);
  CHECK(found != table.end());
  return *found;
}

/// `placeholder` is the name of the parameter's value in the usage.
void add(route& r, parameter m, std::string_view placeholder = {}) {
  if (m.choices.empty() && m.type != parameter::value::text_of_file)
    m.format = format_of({r.spec->group, m.name, placeholder});
  if (std::ranges::find(r.parameters, m.name, &parameter::name) == r.parameters.end())
    r.parameters.push_back(std::move(m));
}

/// Returns the flag of the command that switches off what `flag` switches on, if it has one.
std::string_view undo_flag_of(const command_spec& c, const cli::flag_spec& flag) {
  const auto all = model::vm_settings();
  const auto setting = std::ranges::find(all, flag.name, &model::vm_setting::flag);
  if (c.group != "vm" || !flag.value.empty() || setting == all.end()) return {};
  const auto undo = setting->clear.flag;
  return std::ranges::count(c.flags, undo, &cli::flag_spec::name) != 0 ? undo : "";
}

void add_flag(route& r, const cli::flag_spec& flag) {
  if (flag.offered == offered_in::terminals ||
      (flag.offered == offered_in::calls && r.type != route::kind::call))
    return;
  auto own = parameter_of(flag);
  own.undo_flag = undo_flag_of(*r.spec, flag);
  add(r, std::move(own), flag.value);
}

void add_api_parameters(route& r) {
  const auto& declared = r.spec->declares;
  add(r,
      {.name = "fields",
       .to = parameter::target::fields,
       .help = "comma-separated keys to return, of the result or of each list item; the "
               "others are left out even if they are required"},
      "FIELDS");
  if (r.is_single_log_entry && !declared.wait.states.empty())
    add(r, {.name = "wait",
            .to = parameter::target::wait,
            .help = std::string{declared.wait.help},
            .choices = declared.wait.states});
  if (declared.has_dry_run)
    add(r, {.name = "dry_run",
            .to = parameter::target::dry_run,
            .type = parameter::value::toggle,
            .help = "return the result that the command would have, without changing anything"});
}

bool is_local_file(const cli::arg_spec& a) { return a.kind == completes::file && !takes_url(a); }

std::string path_of(std::string_view command) {
  auto path = "/v1/" + std::string(command);
  std::ranges::replace(path, ' ', '/');
  return path;
}

route bare_route(const command_spec& c, route::kind type) {
  return {.spec = &c, .path = path_of(c.name()), .type = type};
}

/// Builds the route without a file: it omits the first local file argument and all later arguments.
route route_of(const command_spec& c) {
  auto r = bare_route(c, c.act == action::console     ? route::kind::console
                         : c.name() == "event follow" ? route::kind::events
                                                      : route::kind::call);
  const bool streams = r.type != route::kind::call;
  r.reads = c.declares.kind == impact::read;
  r.is_single_log_entry = c.declares.kind == impact::log_entry;
  if (r.type == route::kind::events)
    r.spec = &find_command_spec("event list");  // polled repeatedly
  for (const auto& a : r.spec->args) {
    if (is_local_file(a)) break;
    add(r, parameter_of(a), a.name);
  }
  for (const auto flags : {r.spec->flags, cli::common_flags()})
    for (const auto& f : flags) add_flag(r, f);
  if (!streams) add_api_parameters(r);
  if (r.type == route::kind::events)
    add(r, {.name = "coalesce",
            .to = parameter::target::coalesce,
            .type = parameter::value::toggle,
            .help = "send one `change` without data in place of any number of events"});
  return r;
}

/// Builds an upload or download route. It omits flags that name other files.
route route_of(const command_spec& c, route::kind type, std::size_t file_at) {
  auto r = bare_route(c, type);
  r.reads = type == route::kind::download;
  r.file_at = file_at;
  for (const auto& a : c.args)
    if (&a != &c.args[file_at]) add(r, parameter_of(a), a.name);
  for (const auto& f : c.flags)
    if (f.kind != completes::file) add_flag(r, f);
  if (!r.reads) add_api_parameters(r);
  return r;
}

bool has_route_without_file(const command_spec& c) {
  const auto needs_file = [](const cli::arg_spec& a) { return is_local_file(a) && !a.optional; };
  return c.declares.kind != impact::local && !c.declares.download &&
         std::ranges::none_of(c.args, needs_file);
}

// ---------------------------------------------------------------- parsing requests

/// The values of each parameter of a route, by index. An enabled switch has one value.
using given_values = std::vector<std::vector<std::string>>;

tl::expected<std::size_t, error> index_of(const route& r, const std::string& name) {
  std::vector<std::string> known;
  for (const auto& m : r.parameters) {
    if (m.name == name) return known.size();
    known.push_back(m.name);
  }
  std::string hint = name.size() < 64 ? did_you_mean(name, known) : "";
  hint += hint.empty() ? "valid parameters: " : " Valid parameters: ";
  for (const auto& one : known) hint += one + (&one == &known.back() ? "" : ", ");
  return refuse(r.path + " has no parameter " + cli::build::quoted(name), hint);
}

tl::unexpected<error> too_many_items(const std::string& what,
                                     std::size_t most = request_items_max) {
  return refuse(what + " has more than " + std::to_string(most) + " items", {}, errc::too_large);
}

tl::expected<void, error> add_text_value(const parameter& m, std::string text,
                                         std::vector<std::string>& values) {
  if (m.type == parameter::value::toggle) {
    if (text == "false" && m.undo_flag.empty()) return {};
    if (text != "true" && text != "false" && !text.empty())
      return refuse(m.name + " must be true or false");
  }
  if (!values.empty() && !m.repeated && m.to != parameter::target::fields)
    return refuse(m.name + " accepts only one value");
  if (values.size() == request_items_max) return too_many_items(m.name);
  values.push_back(std::move(text));
  return {};
}

/// Returns true for an empty list that selects, where an omitted one means "all" or "any". The
/// lists of a VM or a network are settings.
bool would_widen(const route& r, const parameter& m, const nlohmann::json& value) {
  if (!value.is_array() || !value.empty()) return false;
  const auto& c = *r.spec;
  const bool has_settings = c.group.empty() || c.group == "network" || c.group == "quota" ||
                            (c.group == "vm" && c.act != cli::action::several);
  if (m.to == parameter::target::argument) return !m.required;
  return m.to == parameter::target::flag && !(m.repeated && has_settings && m.flag != "--select");
}

tl::expected<void, error> add_json_value(const parameter& m, const nlohmann::json& value,
                                         std::vector<std::string>& values) {
  if (value.is_null()) return {};
  if (m.type == parameter::value::toggle)
    return value.is_boolean() ? add_text_value(m, value.dump(), values)
                              : refuse(m.name + " must be true or false");
  if (m.flag == cli::document_flag && value.is_object())
    return add_text_value(m, value.dump(1), values);
  const auto add_scalar = [&](const nlohmann::json& one) -> tl::expected<void, error> {
    if (one.is_string()) return add_text_value(m, one.get<std::string>(), values);
    if (one.is_number()) return add_text_value(m, one.dump(), values);
    return refuse(
        m.name + (m.repeated ? " must be an array of strings" : " must be a string or a number"),
        m.help);
  };
  if (!value.is_array()) return add_scalar(value);
  for (const auto& one : value)
    if (auto ok = add_scalar(one); !ok) return ok;
  return {};
}

/// Builds a command line from the parameters, and collects the API's own parameters separately.
class request_builder {
 public:
  explicit request_builder(const route& r) : route_(r) {
    if (!r.spec->group.empty()) words_.emplace_back(r.spec->group);
    words_.emplace_back(r.spec->verb);
  }

  tl::expected<void, error> add(const parameter& m, std::vector<std::string>& values) {
    if (values.empty() && m.required) return refuse(m.name + " is missing");
    if (m.to == parameter::target::argument && !values.empty() && omitted_ != nullptr)
      return refuse(m.name + " requires " + omitted_->name);
    if (m.to == parameter::target::argument && values.empty()) omitted_ = &m;
    for (auto& value : values)
      if (auto ok = add_one(m, std::move(value)); !ok) return ok;
    return {};
  }

  tl::expected<parsed_request, error> finish() {
    if (route_.has_file())
      args_.emplace(args_.begin() + static_cast<std::ptrdiff_t>(route_.file_at), body_placeholder);
    for (const auto flag : switches_) words_.emplace_back(flag);
    words_.emplace_back("--");
    words_.insert(words_.end(), std::move_iterator(args_.begin()), std::move_iterator(args_.end()));
    auto command = cli::parse_command(words_);
    if (!command) return tl::unexpected(std::move(command.error()));
    command->texts = std::move(out_.command.texts);
    command->fields = std::move(fields_);
    if (!wait_.empty() && !out_.dry_run) command->flags["--wait"] = {std::move(wait_)};
    // The call turns only log entries into dry runs, so a procedure must skip its other effects.
    if (out_.dry_run && std::ranges::count(route_.spec->flags, std::string_view{"--dry-run"},
                                           &cli::flag_spec::name) == 0)
      command->flags["--dry-run"] = {""};
    out_.command = std::move(*command);
    return std::move(out_);
  }

 private:
  tl::expected<void, error> add_one(const parameter& m, std::string value) {
    switch (m.to) {
      case parameter::target::argument:
        if (m.type == parameter::value::url && !value.starts_with("http://") &&
            !value.starts_with("https://"))
          return refuse("url must start with http:// or https://",
                        "to upload a local file, use PUT /v1/image/add?image=NAME");
        args_.push_back(std::move(value));
        break;
      case parameter::target::flag:
        if (m.type == parameter::value::toggle) {
          switches_.insert(value == "false" ? m.undo_flag : m.flag);
          break;
        }
        words_.emplace_back(m.flag);
        if (m.type == parameter::value::text_of_file) value = store_file_text(std::move(value));
        words_.push_back(std::move(value));
        break;
      case parameter::target::fields:
        if (fields_.size() + static_cast<std::size_t>(std::ranges::count(value, ',')) >=
            request_items_max)
          return too_many_items(m.name);
        for (const auto field : http_list(value, ',')) fields_.emplace_back(field);
        break;
      case parameter::target::wait:
        if (const auto all = cli::split_choices(m.choices); std::ranges::count(all, value) == 0)
          return refuse("wait: " + cli::build::quoted(value) + " is not valid",
                        "use one of " + std::string(m.choices));
        wait_ = std::move(value);
        break;
      case parameter::target::dry_run:
        out_.dry_run = true;
        break;
      case parameter::target::coalesce:
        out_.coalesce = true;
        break;
    }
    return {};
  }

  /// Stores a file's content and returns its placeholder name, which appears in error messages.
  std::string store_file_text(std::string text) {
    auto& texts = out_.command.texts;
    auto name = texts.empty() ? "the text" : "text " + std::to_string(texts.size() + 1);
    texts.emplace(name, std::move(text));
    return name;
  }

  const route& route_;
  std::vector<std::string> words_;
  std::set<std::string_view> switches_;  // `tpm: false` and `no_tpm: true` are the same one
  std::vector<std::string> args_;
  std::vector<std::string> fields_;
  std::string wait_;
  const parameter* omitted_ = nullptr;  // an earlier argument that was omitted
  parsed_request out_;
};

tl::expected<parsed_request, error> build_request(const route& r, given_values given) {
  request_builder builder(r);
  for (std::size_t i = 0; i < given.size(); ++i)
    if (auto ok = builder.add(r.parameters[i], given[i]); !ok) return tl::unexpected(ok.error());
  return builder.finish();
}

/// Does not use ordered_json, whose insertion time is linear in the number of keys.
tl::expected<nlohmann::json, error> parse_json_object(std::string_view body) {
  if (body.empty()) return nlohmann::json::object();
  if (!is_utf8(body)) return refuse("the body is not UTF-8", "send it as UTF-8");
  if (nests_too_deeply(body)) return refuse("the body is nested too deeply");
  // Parsing takes far longer for each value than for each byte, so count the values first.
  constexpr auto values_max = 2 * request_items_max;
  if (count_json_values(body) > values_max) return too_many_items("the body", values_max);
  auto parsed = nlohmann::json::parse(body, nullptr, false);
  if (!parsed.is_object())
    return refuse(parsed.is_discarded() ? "the body is not JSON" : "the body is not a JSON object",
                  R"(for example {"name": "web"})");
  return parsed;
}

}  // namespace

std::span<const route> routes() {
  static const auto all = [] {
    std::vector<route> out;
    for (const auto& c : cli::command_table())
      if (has_route_without_file(c)) out.push_back(route_of(c));
    for (const auto& c : cli::command_table()) {
      if (const auto at = c.declares.download)
        out.push_back(route_of(c, route::kind::download, *at));
      if (const auto at = c.declares.upload) out.push_back(route_of(c, route::kind::upload, *at));
    }
    for (const auto& c : cli::command_table())
      if (const auto alias = cli::alias_of(c.name()); !alias.empty())
        out.emplace_back(route_of(c)).path = path_of(alias);
    return out;
  }();
  return all;
}

tl::expected<const route*, error> find_route(std::string_view path, std::string_view method) {
  const auto all = routes();
  const route* found = nullptr;
  for (const auto& r : all)
    if (r.path == path && (found == nullptr || equal_ignoring_case(r.method(), method))) found = &r;
  if (found != nullptr) return found;
  std::vector<std::string> paths(all.size());
  std::ranges::transform(all, paths.begin(), &route::path);
  const auto hint = path.size() < 64 ? did_you_mean(path, paths) : "";
  return refuse("there is no path " + excerpt(path),
                hint.empty() ? "/v1/openapi.json lists all paths" : hint, errc::not_found);
}

tl::expected<parsed_request, error> parse_query_request(const route& r, std::string_view query) {
  auto pairs = parse_http_query(query);
  if (!pairs) return refuse("the query has a % without two hexadecimal digits", "write % as %25");
  given_values given(r.parameters.size());
  for (auto& [name, value] : *pairs) {
    if (name == session_key_parameter) continue;
    const auto at = index_of(r, name);
    if (!at) return tl::unexpected(at.error());
    if (auto ok = add_text_value(r.parameters[*at], std::move(value), given[*at]); !ok)
      return tl::unexpected(ok.error());
  }
  return build_request(r, std::move(given));
}

tl::expected<parsed_request, error> parse_body_request(const route& r, std::string_view body) {
  const auto object = parse_json_object(body);
  if (!object) return tl::unexpected(object.error());
  given_values given(r.parameters.size());
  for (const auto& [name, value] : object->items()) {
    const auto at = index_of(r, name);
    if (!at) return tl::unexpected(at.error());
    if (would_widen(r, r.parameters[*at], value))
      return refuse(name + " is empty", "give it a value, or omit it");
    if (auto ok = add_json_value(r.parameters[*at], value, given[*at]); !ok)
      return tl::unexpected(ok.error());
    // Without names, `label` would select VMs instead of labelling them.
    if (name == "name" && given[*at].empty() && r.spec->name() == "vm set")
      return refuse("name is missing");
  }
  return build_request(r, std::move(given));
}

tl::expected<std::string, error> token_in_body(std::string_view body) {
  const auto object = parse_json_object(body);
  if (!object || object->size() != 1 || !object->contains("token") ||
      !object->at("token").is_string())
    return refuse(R"(the login body must be {"token": "TOKEN"})",
                  "create a token with `token create NAME`");
  return object->at("token").get<std::string>();
}

}  // namespace blixard::api
