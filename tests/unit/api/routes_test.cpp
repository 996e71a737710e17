// Tests the mapping from the command table to HTTP routes and request members, and the OpenAPI
// description of those routes.
#include "runtime/api/routes.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "runtime/api/openapi.hpp"
#include "runtime/cli/core/build.hpp"

namespace blixard::api {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

const route& route_at(std::string_view path) { return *find_route(path).value(); }

std::string body_error(std::string_view path, std::string_view body) {
  const auto got = parse_body_request(route_at(path), body);
  return got ? "" : got.error().message + " / " + got.error().hint;
}

TEST(routes, every_command_has_a_route_except_client_only_commands) {
  std::vector<std::string> without;
  for (const auto& c : cli::command_table()) {
    auto path = "/v1/" + c.name();
    std::ranges::replace(path, ' ', '/');
    if (!find_route(path)) without.push_back(c.name());
  }
  EXPECT_THAT(without, ElementsAre("vm export", "cluster selftest", "help", "watch", "timing",
                                   "source", "quit"));
}

TEST(routes, every_list_in_a_request_is_bounded) {
  const auto list_of = [](std::size_t count, std::string_view item = R"("a")") {
    std::string out{item};
    for (std::size_t i = 1; i < count; ++i) (out += ',') += item;
    return out;
  };
  const auto too_long = "[" + list_of(request_items_max + 1) + "]";
  std::set<std::string> checked;
  for (const auto& r : routes())
    for (const auto& m : r.parameters) {
      if (r.reads || r.has_file() || !m.repeated || !checked.insert(m.name).second) continue;
      EXPECT_THAT(body_error(r.path, "{\"" + m.name + "\":" + too_long + "}"),
                  HasSubstr(m.name + " has more than 10000 items"));
    }
  EXPECT_TRUE(checked.contains("label"));
  EXPECT_EQ(body_error("/v1/vm/stop", R"({"name":[)" + list_of(request_items_max) + "]}"), "");
  EXPECT_THAT(body_error("/v1/vm/stop", R"({"name":"a","fields":")" +
                                            list_of(request_items_max + 1, "id") + "\"}"),
              HasSubstr("fields has more than 10000 items"));
  EXPECT_THAT(body_error("/v1/vm/stop", R"({"x":[)" + list_of(request_items_max, "[0]") + "]}"),
              HasSubstr("the body has more than 20000 items"));
  EXPECT_EQ(body_error("/v1/kv/put", R"({"key":"k","value":")" + std::string(50'000, ',') + "\"}"),
            "")
      << "commas in strings are not items";
}

TEST(routes, an_alias_of_a_command_has_a_route) {
  EXPECT_EQ(route_at("/v1/vm/reboot").spec, route_at("/v1/vm/restart").spec);
  EXPECT_TRUE(route_at("/v1/vm/ls").reads);
}

TEST(routes, each_argument_and_flag_maps_to_one_member) {
  for (const auto& r : routes()) {
    if (r.type != route::kind::call) continue;
    const auto file = std::ranges::find_if(r.spec->args, [](const cli::arg_spec& a) {
      return a.kind == cli::completes::file && !a.name.ends_with("URL");
    });
    EXPECT_EQ(std::ranges::count(r.parameters, parameter::target::argument, &parameter::to),
              file - r.spec->args.begin())
        << r.path;
    for (const auto& f : r.spec->flags)
      EXPECT_EQ(std::ranges::count(r.parameters, f.name, &parameter::flag),
                f.offered == cli::offered_in::terminals ? 0 : 1)
          << r.path << " " << f.name;
  }
}

TEST(routes, get_routes_never_change_state) {
  for (const auto& r : routes()) {
    const auto example = cli::parse_command(cli::split_words(r.spec->example).value()).value();
    EXPECT_FALSE(r.reads && cli::build::changes_state(example)) << r.path;
  }
  // These commands are sent as queries to a single node, but they still change state.
  for (const auto* path : {"/v1/image/add", "/v1/snapshot/create", "/v1/cluster/rekey"})
    EXPECT_FALSE(route_at(path).reads) << path;
}

// A flag that reads a local file must be marked as such. Otherwise, an API caller could make the
// node read one of its own files.
TEST(routes, a_file_flag_carries_the_contents_or_is_a_path_on_the_vms_node) {
  const std::set<std::string_view> node_path_flags{"--kernel", "--initrd", "--disk-image",
                                                   "--backing-image", "--on-node"};
  for (const auto& r : routes())
    for (const auto& f : r.spec->flags) {
      const bool names_a_file = f.value.find("FILE") != std::string_view::npos || f.value == "DIR";
      EXPECT_TRUE(!names_a_file || f.kind == cli::completes::file ||
                  node_path_flags.contains(f.name))
          << r.path << " " << f.name;
    }
  const auto got = parse_body_request(
      route_at("/v1/vm/create"), R"({"name":"a","ssh_key":["/etc/a","b"],"user_data":"/etc/c"})");
  ASSERT_TRUE(got);
  EXPECT_THAT(got->command.values("--ssh-key"), ElementsAre("the text", "text 2"));
  EXPECT_EQ(got->command.texts.at(got->command.value("--user-data").value()), "/etc/c");
  for (const auto* path :
       {"/v1/backup/create", "/v1/backup/restore", "/v1/vm/copy", "/v1/vm/import", "/v1/vm/screen"})
    for (const auto& r : routes())
      EXPECT_TRUE(r.path != path || r.has_file() ||
                  std::ranges::count(r.parameters, parameter::target::argument, &parameter::to) ==
                      0)
          << path;
  const auto& upload = *find_route("/v1/backup/restore", "PUT").value();
  EXPECT_THAT(parse_query_request(upload, "vm=b").value().command.args,
              ElementsAre("the body", "b"));
  EXPECT_THAT(body_error("/v1/image/add", R"({"image":"a","url":"/etc/a"})"),
              HasSubstr("must start with http"));
}

TEST(routes, only_single_entry_commands_support_an_operation_id_and_a_dry_run) {
  for (const auto* path : {"/v1/vm/create", "/v1/vm/stop", "/v1/node/drain", "/v1/access/grant"}) {
    EXPECT_TRUE(route_at(path).is_single_log_entry) << path;
    EXPECT_EQ(std::ranges::count(route_at(path).parameters, "dry_run", &parameter::name), 1)
        << path;
  }
  for (const auto* path : {"/v1/token/create", "/v1/cluster/join", "/v1/snapshot/create"}) {
    EXPECT_FALSE(route_at(path).is_single_log_entry) << path;
    EXPECT_THAT(body_error(path, R"({"dry_run":true})"), HasSubstr("has no parameter"));
  }
}

TEST(request_parsing, a_query_and_a_body_parse_like_the_command_line) {
  const auto& stop = route_at("/v1/vm/stop");
  const auto line = cli::parse_command(
      cli::split_words("vm stop --force --timeout 2.5 --label a=1 -- --tenant=x B").value());
  for (const auto& got :
       {parse_query_request(stop,
                            "name=--tenant%3Dx&force&name=B&timeout=2.5&label=a=1&fields=a,b"),
        parse_body_request(stop, R"({"name":["--tenant=x","B"],"force":true,"timeout":2.5,
                                "label":"a=1","tenant":null,"dry_run":false,"fields":["a","b"]})")}) {
    ASSERT_TRUE(got) << got.error().message;
    EXPECT_EQ(got->command.args, line->args);
    EXPECT_EQ(got->command.flags, line->flags);
    EXPECT_THAT(got->command.fields, ElementsAre("a", "b"));
    EXPECT_FALSE(got->dry_run);
  }
}

TEST(request_parsing, explains_why_a_body_is_invalid) {
  const std::vector<std::pair<std::string, std::string>> cases{
      {"[]", "not a JSON object"},
      {"{", "not JSON"},
      {"{\"name\":\"\xff\"}", "not UTF-8"},
      {std::string(100'000, '['), "is nested too deeply"},
      {"{}", "name is missing"},
      {R"({"name":["a","b"]})", "name accepts only one value"},
      {R"({"name":"a","stopped":"yes"})", "stopped must be true or false"},
      {R"({"name":"a","label":{"a":"b"}})", "label must be an array of strings"},
      {R"({"name":"a","wait":"done"})", "wait: \"done\" is not valid"},
      {R"({"name":"a","format":"table"})",
       "has no parameter \"format\" / valid parameters: name, like,"},
      {R"({"name":"a","restart":"alway"})", "did you mean always?"}};
  for (const auto& [body, expected] : cases)
    EXPECT_THAT(body_error("/v1/vm/create", body), HasSubstr(expected));
}

TEST(openapi, describes_every_route_and_has_no_dangling_references) {
  const auto document = nlohmann::json::parse(openapi_text("1.2.3"));
  EXPECT_EQ(document.at("info").at("version"), "1.2.3");
  for (const auto& r : routes())
    EXPECT_TRUE(document.at("paths").at(r.path).contains(r.method())) << r.path;
  const auto flat = document.flatten();
  for (const auto& one : flat.items()) {
    if (!one.key().ends_with("/$ref")) continue;
    const nlohmann::json::json_pointer to(one.value().get<std::string>().substr(1));
    EXPECT_TRUE(document.contains(to)) << one.value();
  }
  EXPECT_EQ(flat.at("/components/schemas/Vm/properties/vcpus/type"), "integer");
  EXPECT_EQ(flat.at("/components/schemas/Vm/properties/labels/additionalProperties/type"),
            "string");
  EXPECT_EQ(flat.at("/components/schemas/Vm/properties/next_start/nullable"), true);
  EXPECT_EQ(flat.at("/components/schemas/VmList/properties/vms/items/$ref"),
            "#/components/schemas/Vm");
  EXPECT_EQ(flat.at("/components/schemas/Vm/properties/policies/items/properties/test/nullable"),
            true);
}

}  // namespace
}  // namespace blixard::api
