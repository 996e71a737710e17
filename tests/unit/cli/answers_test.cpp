// Checks that the "Answers" section of apps/manual/reference/cli.md matches the JSON that the
// commands print.
#include <google/protobuf/descriptor.h>
#include <gtest/gtest.h>

#include <fstream>
#include <regex>

#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using google::protobuf::FieldDescriptor;

/// Fills `m` with sample values, down to `depth` levels of nested messages.
void fill(google::protobuf::Message& m, int depth) {
  const auto& r = *m.GetReflection();
  for (int i = 0; i < m.GetDescriptor()->field_count(); ++i) {
    const auto& f = *m.GetDescriptor()->field(i);
    const bool many = f.is_repeated();
    switch (f.cpp_type()) {
      case FieldDescriptor::CPPTYPE_MESSAGE:
        if (depth > 0) fill(many ? *r.AddMessage(&m, &f) : *r.MutableMessage(&m, &f), depth - 1);
        break;
      case FieldDescriptor::CPPTYPE_STRING:
        many ? r.AddString(&m, &f, "x") : r.SetString(&m, &f, "x");
        break;
      case FieldDescriptor::CPPTYPE_UINT64:
        many ? r.AddUInt64(&m, &f, 1) : r.SetUInt64(&m, &f, 1);
        break;
      case FieldDescriptor::CPPTYPE_UINT32:
        if (f.name() == "seconds_left") r.SetUInt32(&m, &f, 1);
        break;
      case FieldDescriptor::CPPTYPE_BOOL:
        if (f.name() == "allowed" && !many) r.SetBool(&m, &f, true);
        break;
      case FieldDescriptor::CPPTYPE_ENUM:
        if (f.enum_type() == pb::HealthCheck::Kind_descriptor() ||
            f.enum_type() == pb::Disk::CopyState_descriptor() ||
            f.enum_type() == pb::GuestOs_descriptor())
          r.SetEnumValue(&m, &f, 1);
        break;
      default:
        break;
    }
  }
}

/// Returns the JSON that the commands of a resource print for fully populated answers.
std::string printed_by(const resource& n) {
  std::string out;
  for (const auto& shown : n.views)
    for (const auto& c : n.commands) {
      command_result r;
      r.text = "x\n";
      auto answer = std::make_shared<pb::Answer>();
      const auto* result = pb::Answer::descriptor()->FindFieldByNumber(shown.result);
      auto& part = *answer->GetReflection()->MutableMessage(answer.get(), result);
      fill(part, 4);
      r.answer = std::move(answer);
      invocation inv;
      inv.spec = &c;
      if (c.name() == "disk list") {
        disk_items listed{{disk_row{}}};
        listed.found.push_back({.ids = {"x"}, .is_foreign = true});
        r.disks = std::make_shared<disk_items>(std::move(listed));
      }
      out += render_json(r, &inv);
    }
  return out;
}

/// Reads the tables of the section. Maps the resource named in the first cell of each row to the
/// second cell.
std::multimap<std::string, std::string> documented() {
  std::ifstream in(BLIXARD_SOURCES "/apps/manual/reference/cli.md");
  std::multimap<std::string, std::string> out;
  const std::regex row{R"(\| `(\w+)[ `][^|]*\| (.*) \|)"};
  bool is_present = false;
  for (std::string line; std::getline(in, line);) {
    if (line.starts_with("## ")) is_present = line == "## Answers";
    std::smatch cells;
    if (is_present && std::regex_match(line, cells, row)) out.emplace(cells[1], cells[2]);
  }
  return out;
}

TEST(answers, documented_keys_of_each_resource_are_printed) {
  const auto all = documented();
  for (const auto* n : resources()) {
    const std::string group{n->commands.front().group};
    if (group.empty()) continue;  // these commands print only human-readable output
    const auto [first, last] = all.equal_range(group);
    EXPECT_NE(first, last) << "apps/manual/reference/cli.md does not document what `" << group
                           << "` prints";
    std::string printed;
    for (const auto* part : resources())
      if (part->commands.front().group == group) printed += printed_by(*part);
    const std::regex name{R"re("(\w+)")re"};
    for (auto row = first; row != last; ++row)
      for (std::sregex_iterator it{row->second.begin(), row->second.end(), name}, end; it != end;
           ++it)
        EXPECT_NE(printed.find((*it)[0].str() + ":"), std::string::npos)
            << "`" << group << "` prints no " << (*it)[1];
  }
}

TEST(answers, every_command_is_documented) {
  std::ifstream in(BLIXARD_SOURCES "/apps/manual/reference/cli.md");
  const std::string page{std::istreambuf_iterator<char>(in), {}};
  const auto begin = page.find("\n## Answers");
  const auto section = page.substr(begin, page.find("\n## ", begin + 1) - begin);
  for (const auto& c : command_table()) {
    const bool sends_request = c.act == action::request || c.act == action::several ||
                               c.act == action::wait_vm || c.act == action::follow;
    if (sends_request) {
      EXPECT_NE(section.find("`" + c.name() + "`"), std::string::npos) << c.name();
    }
  }
}

}  // namespace
}  // namespace blixard::cli
