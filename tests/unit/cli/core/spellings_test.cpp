// Tests that commands accept the usual spellings of quantities, addresses and names, and report how
// they understood a number without a unit.
#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "runtime/cli/core/task.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using testing::HasSubstr;

/// Returns the request for `line`, or "error: " with the message and the hint.
std::string request_or_error_of(const std::string& line) {
  const auto r = parse_command(*split_words(line)).and_then([](const invocation& inv) {
    return inv.spec->build(inv, {});
  });
  if (!r) return "error: " + r.error().message + "; " + r.error().hint;
  return {reinterpret_cast<const char*>(r->body.data()), r->body.size()};
}

void expect_same_request(const std::string& line, const std::string& usual) {
  EXPECT_THAT(request_or_error_of(usual), testing::Not(testing::StartsWith("error: "))) << usual;
  EXPECT_EQ(request_or_error_of(line), request_or_error_of(usual)) << line;
}

std::string first_note_of(const std::string& line) {
  return task(test::command(line), {}, 10'000).start({}).note;
}

TEST(spellings, of_quantities_and_addresses_build_the_same_request) {
  expect_same_request("vm create a --ttl 1h30m --disk 1.2G", "vm create a --ttl 90m --disk 1229M");
  expect_same_request("cluster set --keep-deleted 1w", "cluster set --keep-deleted 7d");
  expect_same_request("policy set p --at 2:30pm --on weekdays --limit-upload 10MB/s",
                      "policy set p --at 14:30 --on mon-fri --limit-upload 10M");
  expect_same_request("token create ann --days 2w", "token create ann --days 14");
  expect_same_request("node invite --hours 30m", "node invite --hours 0.5");
  expect_same_request("rule create r --from-address 10.1.2.3",
                      "rule create r --from-address 10.1.2.3/32");
  expect_same_request("rule create r --port 80,443", "rule create r --port 80 --port 443");
  expect_same_request("rule create r --port 53/UDP", "rule create r --port 53 --protocol udp");
  for (const char* ports : {"22/tcp,53/udp", "22,53/udp", "53/udp --protocol tcp"})
    EXPECT_THAT(request_or_error_of(std::string{"rule create r --port "} + ports),
                HasSubstr("one rule for each protocol"));
  expect_same_request("policy set p --zone europe/berlin", "policy set p --zone Europe/Berlin");
  expect_same_request("network set n --reserve 10.1.2.16/28 --reserve 10.1.2.3/32",
                      "network set n --reserve 10.1.2.16-10.1.2.31 --reserve 10.1.2.3");
  expect_same_request("vm create a --ip 10.1.2.3/32", "vm create a --ip 10.1.2.3");
  EXPECT_THAT(request_or_error_of("rule create r --from-address 10.1.2.3/24"),
              HasSubstr("write 10.1.2.3 for that address, or 10.1.2.0/24 for the range"));
  expect_same_request("rule create r --from-address FD00:0::1",
                      "rule create r --from-address fd00::1/128");
  EXPECT_THAT(request_or_error_of("cluster plan --add vcpus=8,memory=64"), HasSubstr("64G?"));
}

TEST(spellings, a_number_without_a_unit_keeps_its_meaning_and_gets_a_warning) {
  expect_same_request("cluster set --keep-deleted 7", "cluster set --keep-deleted 7s");
  for (const char* line : {"cluster set --keep-deleted 7", "cluster set --verify-every 7",
                           "vm create a --ttl 7", "vm create a b --ttl 7", "vm set a --ttl 7",
                           "event list --since 7", "node drain 2 --settle 7"})
    EXPECT_THAT(first_note_of(line), HasSubstr(" 7 has no unit, so it means 7 seconds")) << line;
  EXPECT_THAT(first_note_of("quota set shop --memory 2097152"), HasSubstr("bytes (2M)"));
  for (const char* line : {"cluster set --keep-deleted 7d", "cluster set --keep-deleted 0",
                           "vm create a --stop-timeout 7 --timeout 7", "vm create a --memory 512"})
    EXPECT_EQ(first_note_of(line), "") << line;
  EXPECT_THAT(test::shown(test::good(), "cluster set --keep-deleted 7")["warnings"].dump(),
              HasSubstr("7 seconds"));
  EXPECT_FALSE(test::shown(test::good(), "cluster set --keep-deleted 7d").contains("warnings"));
  EXPECT_EQ(test::text_of(test::good(), "cluster set --verify-every 2w --keep-deleted 7"),
            "cluster: set --keep-deleted 7s --verify-every 14d\n");
}

TEST(spellings, a_name_from_a_list_selects_its_tenant) {
  for (const std::string command : {"vm show", "vm stop", "vm create", "vm logs", "vm undelete",
                                    "trash delete", "disk show", "backup run", "event list --vm"})
    expect_same_request(command + " Shop/db", command + " db --tenant shop");
  expect_same_request("vm show default/db", "vm show db");
  expect_same_request("vm show shop/db --tenant shop", "vm show db --tenant shop");
  expect_same_request("disk attach shop/data shop/db", "disk attach data db --tenant shop");
  expect_same_request("vm set shop/web --after shop/db", "vm set web --after db --tenant shop");
  expect_same_request("vm copy shop/db:/etc/a .", "vm copy db:/etc/a . --tenant shop");
  EXPECT_THAT(request_or_error_of("vm copy shop/db:/a web:/tmp/"), HasSubstr("web"))
      << "the first word is a local path";
  EXPECT_EQ(test::command("vm exec shop/db ls etc/ssh").args.back(), "etc/ssh");
  EXPECT_THAT(request_or_error_of("policy set p --vm shop/db"),
              HasSubstr("belongs to tenant shop"));
  expect_same_request("policy set shop/p --vm shop/db", "policy set p --vm db --tenant shop");
  expect_same_request("image delete shop/gold", "image delete gold --tenant shop");
  for (const char* line : {"backup restore a/file shop/db", "backup restore a/file --as shop/db",
                           "backup restore --vm shop/old --as shop/db"}) {
    const auto restore = test::command(line);
    EXPECT_EQ(restore.value("--tenant"), "shop") << line;
    EXPECT_EQ(restore.value("--as").value_or(std::string{restore.arg(1)}), "db") << line;
  }
  EXPECT_EQ(test::command("kv get shop/db").args.front(), "shop/db");
  for (const char* line : {"vm show shop/db --tenant lab", "disk attach shop/data lab/db",
                           "vm create web --like shop/db", "vm create shop/db web",
                           "vm stop shop/db web --tenant lab"})
    EXPECT_THAT(request_or_error_of(line), HasSubstr("belongs to tenant")) << line;
}

TEST(spellings, a_command_for_several_vms_takes_each_from_its_own_tenant) {
  std::vector<std::string> stopped;
  for (const auto& r :
       task(test::command("vm stop shop/db web lab/db"), {}, 10'000).start({}).send) {
    pb::Command sent;
    ASSERT_TRUE(sent.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())));
    stopped.push_back(sent.vm_action().tenant() + " " + sent.vm_action().name());
  }
  EXPECT_THAT(stopped, testing::ElementsAre("shop db", "default web", "lab db"));
}

}  // namespace
}  // namespace blixard::cli
