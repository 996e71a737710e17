// The `kv` commands, which read and write the cluster's key-value store.
#include <algorithm>

#include "messages/limits.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array key_arg{arg_spec{.name = "KEY", .kind = completes::key}};
constexpr std::array key_value_args{arg_spec{.name = "KEY", .kind = completes::key},
                                    arg_spec{.name = "VALUE"}};
constexpr std::array cas_args{arg_spec{.name = "KEY", .kind = completes::key},
                              arg_spec{.name = "OLD"}, arg_spec{.name = "NEW"}};
constexpr std::array prefix_arg{
    arg_spec{.name = "PREFIX", .kind = completes::key, .optional = true}};
constexpr std::array put_flags{
    flag_spec{.name = "--if-version",
              .value = "N",
              .help = "write only if the key has this version; 0 means that the key must not exist",
              .kind = completes::number}};
constexpr std::array kv_list_flags{
    flag_spec{.name = "--limit",
              .value = "N",
              .help = "maximum number of items",
              .kind = completes::number,
              .by_default = "10000"},
    flag_spec{.name = after.name, .value = after.value, .help = after.help, .bytes = true}, stale};

checked check_key(std::string_view key) {
  if (key.empty()) return refuse("the key is empty");
  if (key.size() > limits::key_max_bytes)
    return refuse("the key has " + std::to_string(key.size()) + " bytes",
                  "keys have at most 1024 bytes", errc::too_large);
  return {};
}

checked check_value(std::string_view value) {
  if (value.size() <= limits::value_max_bytes) return {};
  return refuse("the value has " + std::to_string(value.size()) + " bytes",
                "values have at most 1 MiB", errc::too_large);
}

result kv_get(const invocation& i, const request_context& c) {
  if (auto ok = check_key(i.arg(0)); !ok) return tl::unexpected(ok.error());
  pb::Query query;
  query.mutable_kv_get()->set_key(i.args[0]);
  return read_request(query, i, c);
}

result kv_put(const invocation& i, const request_context& c) {
  if (auto ok = check_key(i.arg(0)).and_then([&] { return check_value(i.arg(1)); }); !ok)
    return tl::unexpected(ok.error());
  const auto version = number_flag(i, "--if-version", {}, 0);
  if (!version) return tl::unexpected(version.error());
  pb::Command command;
  auto& put = *command.mutable_kv_put();
  put.set_key(i.args[0]);
  put.set_value(i.args[1]);
  put.set_if_version_set(i.has("--if-version"));
  put.set_if_version(*version);
  return propose(frame_kind::command, command, c);
}

result kv_cas(const invocation& i, const request_context& c) {
  const auto ok = check_key(i.arg(0)).and_then([&] { return check_value(i.arg(1)); }).and_then([&] {
    return check_value(i.arg(2));
  });
  if (!ok) return tl::unexpected(ok.error());
  pb::Command command;
  auto& cas = *command.mutable_kv_cas();
  cas.set_key(i.args[0]);
  cas.set_expected(i.args[1]);
  cas.set_value(i.args[2]);
  return propose(frame_kind::command, command, c);
}

result kv_delete(const invocation& i, const request_context& c) {
  if (auto ok = check_key(i.arg(0)); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  command.mutable_kv_delete()->set_key(i.args[0]);
  return propose(frame_kind::command, command, c);
}

result kv_list(const invocation& i, const request_context& c) {
  const auto limit = limit_flag(i);
  if (!limit) return tl::unexpected(limit.error());
  pb::Query query;
  query.mutable_kv_list()->set_prefix(std::string(i.arg(0)));
  query.mutable_kv_list()->set_limit(*limit);
  query.mutable_kv_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- answers

/// Truncates a value that is wider than `width`, and appends its full size.
std::string truncated_value(const std::string& value, std::size_t width) {
  if (value.size() <= width) return value;
  const auto rest = "... (" + format_size(value.size()) + ")";
  return first_columns(value, width - std::min(width, rest.size())) + rest;
}

std::string kv_items_text(const pb::KvItems& items, std::size_t columns) {
  if (items.items().empty()) return "no keys\n";
  text_table table({"KEY", ">VERSION", "VALUE"});
  constexpr std::size_t at_least = 30;  // enough columns to recognise a value
  std::size_t before = 0;
  for (const auto& item : items.items())
    before =
        std::max(before, display_width(item.key()) + 2 +
                             std::max<std::size_t>(7, std::to_string(item.version()).size()) + 2);
  const auto width = std::max(at_least, columns - std::min(columns, before));
  for (const auto& item : items.items())
    table.add({item.key(), std::to_string(item.version()), truncated_value(item.value(), width)});
  auto out = table.str();
  return out + truncation_note(items.truncated(), items.next());
}

std::string kv_text(const command_result& r, const invocation& inv) {
  const auto& item = r.answer->kv();
  if (inv.spec->verb == "get") return item.value() + "\n";  // only the value, for use in pipes
  return "ok, version " + std::to_string(item.version()) + " (index " + to_string(r.index) + ")\n";
}

json kv_json(const pb::KvItem& item) {
  json out = json::object();
  put_bytes(out, "key", item.key());
  put_bytes(out, "value", item.value());
  out["version"] = item.version();
  return out;
}

json kv_items_json(const pb::KvItems& items) {
  auto out = list_json("items", items.items(), kv_json);
  out["truncated"] = items.truncated();
  put_bytes(out, "next", items.next());
  return out;
}

/// The answers to `kv put` and `kv cas` contain only the version.
bool is_write(const invocation* inv) {
  return inv != nullptr && inv->spec->group == "kv" && inv->spec->verb != "get" &&
         inv->spec->verb != "list";
}

}  // namespace

const resource& kv_resource() {
  static const resource all{
      .commands =
          {command_spec{"kv", "get", key_arg, stale_flag, "print the value of a key",
                        "kv get color", contract::read("Key"), action::request, kv_get},
           command_spec{"kv", "put", key_value_args, put_flags, "set the value of a key",
                        "kv put color 'dark red'",
                        contract::log_entry(destroys("The key's present value is overwritten."),
                                            "KeyVersion")
                            .without_dry_run(),
                        action::request, kv_put},
           command_spec{"kv", "cas", cas_args, no_flags,
                        "set a key to NEW if its current value is OLD", "kv cas color red blue",
                        contract::log_entry(destroys("The key's present value is overwritten."),
                                            "KeyVersion")
                            .without_dry_run(),
                        action::request, kv_cas},
           command_spec{
               "kv", "delete", key_arg, no_flags, "delete a key", "kv delete color",
               contract::log_entry(destroys("The key and its value are deleted permanently."))
                   .without_dry_run(),
               action::request, kv_delete},
           command_spec{"kv", "list", prefix_arg, kv_list_flags, "list keys and values",
                        "kv list app/", contract::read("KeyList"), action::request, kv_list}},
      .views = {{pb::Answer::kKvFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t) {
                   return kv_text(r, inv);
                 },
                 [](const command_result& r, const invocation* inv) -> json {
                   return is_write(inv) ? json{{"version", r.answer->kv().version()}}
                                        : kv_json(r.answer->kv());
                 }},
                {pb::Answer::kKvItemsFieldNumber,
                 [](const command_result& r, const invocation&, std::size_t columns) {
                   return kv_items_text(r.answer->kv_items(), columns);
                 },
                 [](const command_result& r, const invocation*) {
                   return kv_items_json(r.answer->kv_items());
                 }}}};
  return all;
}

}  // namespace blixard::cli
