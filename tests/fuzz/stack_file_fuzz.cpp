// Fuzzes stack files, which `apply` reads from local files or from a request, and the YAML that
// `export` writes.
#include "runtime/cli/commands/stacks/stack_file.hpp"

#include <array>
#include <set>

#include "runtime/cli/commands/stacks/yaml.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

using cli::json;

json json_of(const cli::yaml_node& node) {
  using shape = cli::yaml_node::shape;
  if (node.is == shape::null) return nullptr;
  if (node.is == shape::text) return node.text;
  auto out = node.is == shape::list ? json::array() : json::object();
  for (const auto& item : node.items) out.push_back(json_of(*item));
  for (const auto& [key, value] : node.members) out[key->text] = json_of(*value);
  CHECK_EQ(out.size(), node.items.size() + node.members.size());  // no key occurs twice
  return out;
}

void check_round_trip(std::string_view bytes) {
  constexpr std::size_t expanded_max_bytes = 16 * 1024;  // keeps a run short despite aliases
  const auto documents = cli::plain_text(bytes).and_then(cli::parse_yaml);
  if (!documents) return;
  for (const auto& document : *documents) {
    if (document->bytes > expanded_max_bytes) continue;
    const auto value = json_of(*document);
    const auto again = cli::plain_text(cli::yaml_text(value)).and_then(cli::parse_yaml);
    CHECK(again && again->size() == 1 && json_of(*again->front()) == value);
  }
}

void check_objects(const cli::stack_definition& stack) {
  CHECK_LE(stack.objects.size(), cli::stack_objects_max);
  CHECK(!stack.tenant.empty());
  std::set<cli::object_id> seen;
  for (const auto& [id, is] : stack.objects) {
    CHECK(seen.insert(id).second && is->place.starts_with("a.yaml:"));
    const auto& section = cli::section_of(id.kind);
    for (const auto& [key, values] : is->values)
      CHECK(!values.empty() && (key == "tenant" || section.key(key) != nullptr));
  }
}

}  // namespace

void one(input in) {
  const std::array sources{cli::stack_source{"a.yaml", std::string{in.rest()}}};
  bool is_local = false;
  const cli::local_context local{[&](const std::string& /*source*/, const std::string& path) {
                                   is_local = true;
                                   return tl::expected<std::string, error>{"A=" + path + "\n"};
                                 },
                                 [&](const std::string& name) {
                                   is_local = true;
                                   return name.starts_with('A') ? std::optional{name}
                                                                : std::nullopt;
                                 }};
  const auto stack = cli::parse_stack(sources, &local);
  if (stack) check_objects(*stack);
  CHECK(stack || stack.error().message.starts_with("a.yaml") ||
        stack.error().code == errc::too_large);
  // A node accepts the same stacks, except those that refer to a file or variable.
  CHECK_EQ(cli::parse_stack(sources, nullptr).has_value(), stack && !is_local);
  check_round_trip(in.rest());
}

std::vector<std::string> examples() {
  using namespace std::string_literals;
  return {
      "stack: shop\ntenant: shop\nprofiles:\n  small: {image: debian13, vcpus: 2, label: {a: 1}}\n"
      "vms:\n  web-{1..3}: {profile: [small], label: {app: shop}, tpm: yes, after: [shop/DB]}\n"s,
      "vms:\n  lab/a:\n    ssh_key: [keys/ops.pub]\n    env: {K: \"${A} $${B}\"}\n"
      "    command: [sh, a b]\n    screen: no\n    user_data: |\n      #cloud-config\n      a: b\n"s,
      "x-base: &b {size: 1G}\ndisks: {'d-{a,b}': {<<: [*b], vm: db, tenant: t}}\n---\nimages: []\n",
      "grants: {'group:Ops': viewer, bob: {lab: admin}, eve: auditor}\nquotas: {lab: {vms: 3}}\n",
      "networks: {n: {subnet: 10.0.0.0/24, tenant: [a]}}\nrules: {r: {}}\nservices: {s: {}}\n"
      "policies:\n  p: {secrets: A=b, keep: 7}\n"s,
      R"({"vms": {"a": {"append": "\ud83d\ude00 \\ud83d \/", "vcpus": 2, "cpu": null}}})",
      "\xff\xfev\0m\0s\0:\0\r\0\n\0"s};
}

}  // namespace blixard::fuzz
