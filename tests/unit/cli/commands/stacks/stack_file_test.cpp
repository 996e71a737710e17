// Reads stack files as people write them.
#include "runtime/cli/commands/stacks/stack_file.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "runtime/cli/commands/stacks/yaml.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

/// Returns the declared objects as one line each, or the error.
std::string declared_in(const std::vector<stack_source>& files, bool is_local = true) {
  const local_context local{
      [](const std::string& source, const std::string& path) -> tl::expected<std::string, error> {
        return "\xEF\xBB\xBF" + path + " of " + source + "\r\n";
      },
      [](const std::string& name) {
        return name == "SET" ? std::optional<std::string>{"a ${B}"} : std::nullopt;
      }};
  const auto stack = parse_stack(files, is_local ? &local : nullptr);
  if (!stack) return stack.error().message + " | " + stack.error().hint;
  std::string out;
  for (const auto& [id, is] : stack->objects) {
    out += id.label();
    for (const auto& [key, values] : is->values)
      for (const auto& value : values) out += " " + key + ":" + value;
    out += "\n";
  }
  return out;
}

std::string declared_in(const std::string& text) { return declared_in({{"a.yaml", text}}); }

TEST(stack_files, values_mean_what_they_look_like) {
  EXPECT_EQ(
      declared_in("vms:\n  a:\n    label: {n: no, v: 1.10, t: 08:00, o: 010, e: }\n"
                  "    publish: [8080:80, 22:22]\n    mac: 52:54:00:12:34:56\n"
                  "    watchdog: Yes\n    tpm: off\n    screen: no\n    command: [sh, a b]\n"),
      "vm a command:sh 'a b' label:n=no label:v=1.10 label:t=08:00 label:o=010 label:e= "
      "mac:52:54:00:12:34:56 publish:8080:80 publish:22:22 screen:off tpm:false watchdog:true\n");
}

TEST(stack_files, the_form_of_the_file_does_not_matter) {
  for (const std::string text :
       {"vms:\n  a:\n    vcpus: 2\n", "\xEF\xBB\xBFvms:\r\n  A:\r\n    vcpus: 2\r\n",
        "---\n# c\ndisks:\nrules: {}\nimages: []\n---\nvms: {a: {vcpus: 2}}\n...\n",
        "vms: {a: {vcpus: '2', label: , ip: []}}", "{\n\t\"vms\":{\"a\":{\"vcpus\":2}}\n}",
        "x-base: &b {vcpus: 2}\nx-more: &m {vcpus: 3}\nvms: {a: {<<: [*b, *m]}}",
        "x-base: &b {vcpus: 4}\nvms: {a: {vcpus: 2, <<: *b}}"})
    EXPECT_EQ(declared_in(text), "vm a vcpus:2\n") << text;
  EXPECT_EQ(declared_in(R"({"vms": {"a": {"append": "\ud83d\ude00 \\ud83d \/"}}})"),
            "vm a append:\xF0\x9F\x98\x80 \\ud83d /\n");
  EXPECT_EQ(declared_in(""), "");
}

TEST(stack_files, profiles_and_the_tenant_apply_to_all_files) {
  EXPECT_EQ(
      declared_in({{"a.yaml",
                    "vms:\n  w-{1,2}: {profile: [p, q], label: {b: 3}, cpu: }\n  lab/x:\n"
                    "rules: {r: {}}\ngrants: {'group:Ops': viewer, bob: {lab: admin}}"},
                   {"b.yaml",
                    "tenant: shop\nprofiles:\n  p: {vcpus: 1, cpu: host, label: {a: 1, b: 2}}\n"
                    "  q: {vcpus: 2}"}}),
      "vm shop/w-1 label:a=1 label:b=3 vcpus:2\nvm shop/w-2 label:a=1 label:b=3 vcpus:2\n"
      "vm lab/x\nrule shop/r\ngrant group:Ops in shop role:viewer\n"
      "grant bob in lab role:admin\n");
}

TEST(stack_files, only_a_client_resolves_files_and_variables) {
  EXPECT_EQ(declared_in("vms: {a: {append: '${SET} $${SET} $6$', network_config: init}}"),
            "vm a append:a ${B} ${SET} $6$ network_config:init of a.yaml\n\n");
  EXPECT_EQ(declared_in("vms: {a: {user_data: init}}"),
            "vm a user_data:\xEF\xBB\xBFinit of a.yaml\r\n\n")
      << "it may be binary, so `vm create` converts it";
  for (const char* setting : {"append: '${SET}'", "user_data: /etc/passwd", "ssh_key: [id.pub]"})
    EXPECT_THAT(declared_in({{"document", "vms: {a: {" + std::string{setting} + "}}"}}, false),
                HasSubstr("only the command line"));
}

TEST(stack_files, an_error_names_the_file_the_line_and_a_remedy) {
  const std::vector<std::pair<std::string, std::string>> cases{
      {"vms:\n\ta: {}", "a.yaml:2: the line has a tab | indent with spaces"},
      {"vms:\n  a:\n  b:\n  a:", "a.yaml:4: \"a\" is given twice, first in line 2"},
      {"vms:\n  a-{1..2}:\n  a-2:", "a.yaml:3: vm a-2 is declared twice, first at a.yaml:2"},
      {"vms:\n  a:\n    memroy: 1G", "a.yaml:3: unknown key \"memroy\" | did you mean memory?"},
      {"vms:\n  a:\n    ssh-key: k", "a.yaml:3: unknown key \"ssh-key\" | did you mean ssh_key?"},
      {"\nnetwork: {}", "a.yaml:2: unknown section \"network\" | did you mean networks?"},
      {"profiles: {small: }\nvms: {a: {profile: smal}}",
       "a.yaml:2: unknown profile \"smal\" | did"},
      {"vms:\n- a", "a.yaml:2: vms must be a mapping"},
      {"vms: {a: {vcpus: [1]}}", "a.yaml:1: vcpus takes a single value"},
      {"vms: {a: {tpm: maybe}}", "a.yaml:1: tpm must be true or false"},
      {"vms: {a: {append: '${UNSET}'}}", "a.yaml:1: the environment variable \"UNSET\" is not set"},
      {"vms: {a: {append: !vault x}}", "a.yaml:1: the tag \"!vault\" is not supported"},
      {"vms: &a {a: *a}", "a.yaml:1: there is no anchor \"a\""},
      {"stack: a\n---\nstack: b", "a.yaml:3: stack is b here, but a"},
      {"vms: {a: {append: caf\xE9}}", "a.yaml is not UTF-8"}};
  for (const auto& [text, expected] : cases) EXPECT_THAT(declared_in(text), HasSubstr(expected));
}

TEST(stack_files, nesting_aliases_and_braces_are_bounded) {
  const auto nested = [](std::size_t n) {
    return "x-a: " + std::string(n, '[') + std::string(n, ']');
  };
  EXPECT_EQ(declared_in(nested(yaml_depth_max - 1)), "");
  EXPECT_THAT(declared_in(nested(yaml_depth_max)), HasSubstr("nested more than 32 levels"));
  std::string doubling = "x-0: &a0 [x, x]\n";
  for (int n = 1; n < 64; ++n) {
    const auto before = "*a" + std::to_string(n - 1);
    doubling += "x-" + std::to_string(n) + ": &a" + std::to_string(n) + " [" + before + ", " +
                before + "]\n";
  }
  EXPECT_THAT(declared_in(doubling), HasSubstr("with its aliases, the file has more than 16M"));
  const std::string full = "vms:\n  a{1..10000}:\n  b{1..10000}:\n";
  EXPECT_THAT(declared_in(full), HasSubstr("vm b10000"));
  EXPECT_THAT(declared_in(full + "  c:\n"), HasSubstr("more than 20000 objects"));
  EXPECT_THAT(declared_in("vms:\n  a{1..9999}: {append: " + std::string(2000, 'x') + "}"),
              HasSubstr("16M of settings"));
}

TEST(stack_files, what_is_written_is_read_back_as_the_same_text) {
  for (const std::string text : {"no", "1.10", "08:00", "null", "~", "", " a", "a: b", "a #b", "*a",
                                 "two\n lines\n", "\xC2\x85\x7f", "it's \"x\"", "[a]", "2G"}) {
    const auto read = parse_yaml(yaml_text({{"key", text}}));
    ASSERT_TRUE(read.has_value()) << text;
    EXPECT_EQ(read->at(0)->members.at(0).value->text, text);
    EXPECT_EQ(read->at(0)->members.at(0).value->is, yaml_node::shape::text) << text;
  }
}

}  // namespace
}  // namespace blixard::cli
