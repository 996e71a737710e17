// Tests the schemas of results, and the patterns and examples of parameters.
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <regex>
#include <string>
#include <vector>

#include "runtime/api/result_schemas.hpp"
#include "runtime/api/routes.hpp"

namespace blixard::api {
namespace {

using schema_json = nlohmann::ordered_json;

/// Leaves out a third of the fields, and gives the others small values.
sample_rule random_rule(int seed) {
  return [seed](const google::protobuf::FieldDescriptor& f) -> std::optional<int> {
    const auto bits = std::hash<std::string>{}(f.full_name() + std::to_string(seed));
    if (bits % 3 == 0) return std::nullopt;
    return static_cast<int>(bits / 3 % (f.enum_type() != nullptr ? 16 : 3));
  };
}

TEST(schemas, random_answers_add_no_key_null_or_omission) {
  std::vector<sample_rule> rules(100);
  for (int seed = 0; auto& rule : rules) rule = random_rule(seed++);
  const auto unordered = [](const result_schemas& all) {
    return nlohmann::json::parse(all.named().dump());
  };
  for (const auto& change :
       nlohmann::json::diff(unordered(result_schemas{}), unordered(result_schemas{rules})))
    ADD_FAILURE() << "result_schemas.cpp needs this change: " << change.dump();
}

void expect_types(const schema_json& schema, const std::string& where) {
  if (schema.contains("$ref")) return;
  ASSERT_TRUE(schema.contains("type")) << where;
  if (schema.contains("items")) expect_types(schema["items"], where + "[]");
  const auto values = schema.value("additionalProperties", schema_json(false));
  if (values.is_object()) expect_types(values, where + "{}");
  EXPECT_EQ(values == true, where.ends_with(".settings") && !schema.contains("properties") &&
                                !schema.contains("items"))
      << where;
  const auto properties = schema.value("properties", schema_json::object());
  for (const auto& one : properties.items()) expect_types(one.value(), where + "." + one.key());
}

TEST(schemas, every_result_has_required_keys_and_every_key_a_type) {
  const result_schemas all;
  for (const auto& one : all.named().items())
    for (const auto& shape : one.value().value("anyOf", schema_json::array({one.value()}))) {
      EXPECT_EQ(shape.contains("required") || shape.contains("$ref"), one.key() != "Done")
          << one.key();
      expect_types(shape, one.key());
    }
}

bool has_free_value(const parameter& m) {
  return m.choices.empty() && m.type != parameter::value::toggle &&
         m.type != parameter::value::text_of_file;
}

bool fits_pattern(const parameter& m, const std::string& value) {
  return std::regex_search(value, std::regex{std::string{m.format.pattern}});
}

TEST(schemas, every_parameter_has_an_example_that_fits_its_pattern) {
  for (const auto& r : routes())
    for (const auto& m : r.parameters) {
      if (!has_free_value(m)) continue;
      EXPECT_NE(m.format.example, "") << r.path << " " << m.name;
      EXPECT_TRUE(fits_pattern(m, std::string{m.format.example})) << r.path << " " << m.name;
    }
}

/// Builds the request of the command's example, with the flag set to `value`.
bool is_accepted(const route& r, const parameter& m, const std::string& value) {
  auto words = *cli::split_words(r.spec->example);
  if (const auto given = std::ranges::find(words, m.flag); given != words.end())
    words.erase(given, given + 2);
  words.insert(words.begin() + (r.spec->group.empty() ? 1 : 2), {std::string{m.flag}, value});
  const auto command = cli::parse_command(words);
  return command && r.spec->build(*command, {.now_ms = 1'800'000'000'000});
}

TEST(schemas, a_pattern_allows_what_the_command_accepts) {
  const std::vector<std::string> typed{"",
                                       "0",
                                       "5",
                                       "1.5",
                                       ".5G",
                                       "2 GB",
                                       "1.5GiB",
                                       "1g",
                                       "100M/s",
                                       "1h 30m",
                                       "7 days",
                                       "never",
                                       "off",
                                       "none",
                                       "auto",
                                       "dhcp",
                                       "*",
                                       "Web",
                                       "shop/web",
                                       "a,b",
                                       "web-{1..3}",
                                       "web@old",
                                       "shop/web@old",
                                       "80",
                                       "80:80/udp",
                                       "80-90",
                                       "10.0.0.1-10.0.0.9",
                                       "fd00::1",
                                       "02-00-00-00-00-01",
                                       "2026-12-24 18:00",
                                       "2026-12-24T18:00:00Z",
                                       "a.example.org",
                                       "a_b",
                                       "bridge:br0",
                                       "ssd=none",
                                       "{6F1C2F0E-8F5B-4B0E-9D57-3A1F6C0B7E42}",
                                       "now",
                                       "yesterday",
                                       "ENS192"};
  int checked = 0;
  for (const auto& r : routes())
    for (const auto& m : r.parameters) {
      // Only the cluster checks some values.
      if (m.flag.empty() || m.format.pattern.empty() || r.spec->build == nullptr ||
          is_accepted(r, m, "? !"))
        continue;
      const std::regex pattern{std::string{m.format.pattern}};
      for (const auto& value : typed) {
        if (!is_accepted(r, m, value)) continue;
        ++checked;
        EXPECT_TRUE(std::regex_search(value, pattern)) << r.path << " " << m.name << "=" << value;
      }
    }
  EXPECT_GT(checked, 1000);
}

}  // namespace
}  // namespace blixard::api
