// Fails and delays each request of every command that changes something in several requests. No
// change may follow a failed read, and no success a failed change.
//
// The commands come from the command table, so a new procedure fails here until it has a scenario.
#include <gmock/gmock.h>

#include <filesystem>
#include <fstream>
#include <set>
#include <utility>

#include "runtime/cli/core/build_helpers.hpp"
#include "tests/unit/base/temporary_directory.hpp"
#include "tests/unit/cli/procedure_fixture.hpp"
#include "tests/unit/combined/model/backed_up_cluster.hpp"

namespace blixard::model {
namespace {

struct fault_scenario {
  std::string line;  // DIR stands for a directory with the files `disk.raw`, `secrets` and `stack`
  std::vector<std::string> before = {};
};

const std::vector<fault_scenario>& fault_scenarios() {
  const std::string target = "--to /mnt/backups --secrets DIR/secrets";
  const std::string sso = "sso set --client-id blixard --issuer https://id.example.";
  static const std::vector<fault_scenario> all{
      {"vm create twin --like booted", {"vm create booted --image base"}},
      {"vm create a b"},
      {"vm start db web"},
      {"vm stop --label app=shop"},
      {"vm restart db web"},
      {"vm pause db web --no-wait"},
      {"vm suspend db web --no-wait"},
      {"vm resume db web"},
      {"vm set db --memory 1G --network lab"},
      {"vm set --select app=shop --disk 2G"},
      {"vm rename web www"},
      {"vm undelete db --force", {"vm delete db"}},
      {"vm migrate web --no-wait"},
      {"vm delete db"},
      {"vm delete --label app=shop"},
      {"vm import DIR/disk.raw imported"},
      {"vm export db DIR/exported"},
      {"vm exec db -- true"},
      {"vm copy DIR/secrets db:/file"},
      {"disk set spare --size +1G"},
      {"disk move spare --pool word --wait"},
      {"disk verify db --no-wait"},
      {"disk recover 0123456789abcdef0123456789abcdef"},
      {"disk delete spare"},
      {"pool add word /mnt/word"},
      {"image add new DIR/disk.raw"},
      {"image add new DIR/disk.raw --tenant shop", {"quota set shop --disk 1G"}},
      {"snapshot create db@now"},
      {"snapshot restore db base --restart --discard"},
      {"snapshot restore db base --no-wait", {"vm stop db"}},
      {"snapshot restore db base --discard", {"vm stop db"}},
      {"backup create db DIR/db.qcow2"},
      {"backup restore --vm db --as copy"},
      {"backup restore --vm db --replace", {"vm stop db"}},
      {"backup restore --vm db --replace --restart --no-wait"},
      {"backup restore --all", {"vm delete db --now"}},
      {"backup test db"},
      {"backup attach db"},
      {"backup detach db"},
      {"backup files db"},
      {"backup get db db.1/etc/fstab DIR/fstab"},
      {"backup run db --no-wait", {"policy create nightly --vm db " + target}},
      {"backup protect db"},
      {"backup unprotect db --taken 2026"},
      {"backup delete db --all"},
      {"policy create nightly --vm db " + target},
      {"policy set nightly --keep 3d", {"policy create nightly --vm db " + target}},
      {"policy run nightly", {"policy create nightly --vm db " + target}},
      {"trash delete db", {"vm delete db"}},
      {"node invite --count 2"},
      {"node drain 3 --no-wait"},
      {"node undrain 3 --back", {"node drain 3"}},
      {"cluster remove 3 --no-wait"},
      {"cluster maintain --no-wait"},
      {"cluster rebalance --apply"},
      {"cluster power-off"},
      {"cluster rekey"},
      {"problem silence node.no_kvm"},
      {"notify set ops --severity critical",
       {"notify create ops --webhook https://chat.example.org/x"}},
      {"notify test ops", {"notify create ops --webhook https://chat.example.org/x"}},
      {"token create alice"},
      {sso + "org", {sso + "com"}},
      {"diff DIR/stack"},
      {"apply DIR/stack"}};
  return all;
}

/// Answers what only a node can answer as if it had succeeded at once, and the rest from the state.
class agreeable_cluster : public backed_up_cluster {
 public:
  explicit agreeable_cluster(const std::vector<std::string>& before) {
    for (const char* line : {"vm create db --disk 1G --label app=shop", "vm create web",
                             "disk create spare --size 1G"})
      prepare(line);
    back_up();
    for (const auto& line : before) prepare(line);
  }

  pb::Answer answer(const cli::request& r) {
    come_to_rest();
    auto out = cli::build::appends_to_log(r) ? answer_command(r)
               : r.kind == frame_kind::admin ? pb::Answer{}
                                             : answer_query(r);
    out.set_node(1);
    return out;
  }

 private:
  void prepare(const std::string& line) {
    if (line.starts_with("policy"))  // it contacts its target first
      EXPECT_THAT(stack(line), ::testing::Not(::testing::StartsWith("error"))) << line;
    else
      EXPECT_EQ(type(line).message(), "") << line;
    come_to_rest();
  }

  pb::Answer answer_command(const cli::request& r) {
    pb::Command c;
    EXPECT_TRUE(parse(c, r.body));
    if (c.has_token_create()) return from_text<pb::Answer>("tokens { items { id: 'ab' } }");
    has_cancelled_ = has_cancelled_ || c.has_task_cancel();
    if (c.has_disk_recover() || c.has_maintenance_start() || c.has_task_cancel()) return {};
    if (c.has_vm_create() && c.vm_create().spec().name() == "imported")
      return from_text<pb::Answer>("vm {}");
    return answer_as_cluster(r);
  }

  pb::Answer answer_query(const cli::request& r) {
    const auto q = cli::query_of(r);
    const auto as = [](const std::string& text) { return from_text<pb::Answer>(text); };
    if (pb::Command c; q.has_trial() && c.ParseFromString(q.trial()))
      return f.sm.scratch_copy().dry_run(state::testing::with_caller(f.sm, c));
    if (q.has_whoami())
      return as("caller { own_authority: true authority: '" + std::string(16, 'a') +
                "' grants { tenant: '*' role: ROLE_ADMIN } }");
    if (q.has_upload())
      return as("job { done_bytes: " +
                std::to_string(q.upload().offset() + q.upload().data().size()) + " }");
    if (q.has_file_read()) return as("piece { total: 512 offset: 512 }");
    if (q.has_guest_exec()) return as("guest_output { ended: true out: '/file' }");
    if (q.vm_show().name() == "imported" && has_job_) return as("vm {}");
    if (q.has_task_list() && !has_cancelled_) return as("tasks { items { id: 5 kind: ATTACH } }");
    if (q.has_cluster_plan()) return as("forecast { voters: 3 voters_left: 2 }");
    if (q.has_job_show() && !has_job_)
      return as("error: " + std::to_string(std::to_underlying(errc::not_found)));
    has_job_ = has_job_ || q.has_job_start();
    if (q.has_guest_file())
      return as("guest_piece { bytes: " + std::to_string(q.guest_file().data().size()) + " }");
    if (q.has_backup_read())
      return as(q.backup_read().path().empty() ? "backup_piece { is_last: true }"
                                               : "backup_piece { data: '1\\nx' is_last: true }");
    if (q.has_notify_list())
      return as(
          "notifiers { items { name: 'ops' tested_id: '9999' "
          "server: 'https://chat.example.org' } }");
    if (q.has_rekey() || q.has_sso_check() || q.has_job_end()) return {};
    if (const auto& job = q.job_start();
        (q.has_job_start() && !job.restore().has_restore()) || q.has_job_show())
      return as(std::string{"job { ended: true "} + (job.has_restore() ? "fetched {} " : "") +
                "image { name: 'made' files { hash: '" + std::string(32, 'c') +
                "' bytes: 512 disk_bytes: 512 format: 'raw' nodes: 1 } } }");
    return answer_as_cluster(r);
  }

  bool has_job_ = false;
  bool has_cancelled_ = false;
};

/// What a request is, without the values that differ between two runs.
struct request_kind {
  std::string name;
  bool changes = false;
  friend bool operator==(const request_kind&, const request_kind&) = default;
};

request_kind kind_of(const cli::request& r) {
  if (r.kind == frame_kind::admin) return {"a membership change", true};
  if (pb::Command c; cli::build::appends_to_log(r) && parse(c, r.body))
    return {std::string{pb::Command::descriptor()->FindFieldByNumber(c.op_case())->name()},
            !c.has_vm_check()};
  const auto q = cli::query_of(r);
  const auto& errand = q.store_errand();
  return {std::string{pb::Query::descriptor()->FindFieldByNumber(q.q_case())->name()} +
              (errand.has_list() ? " list" : ""),
          q.has_job_start() || q.has_upload() || q.has_guest_exec() || q.has_guest_file() ||
              q.has_rekey() || errand.has_remove() || errand.has_protect() ||
              errand.contact().may_create()};
}

struct procedure_faults : cli::procedure_test {
  struct outcome {
    std::vector<request_kind> sent;
    bool is_ok = false;
    std::string error;

    [[nodiscard]] std::vector<std::string> changes_from(std::size_t first) const {
      std::vector<std::string> out;
      for (auto i = first; i < sent.size(); ++i)
        if (sent[i].changes) out.push_back(sent[i].name);
      return out;
    }
  };
  struct keeps_trying {};

  /// From the request `at` on, all of its kind fail with `code`. With errc::ok, that one request is
  /// answered after an hour.
  outcome run_with_fault(const fault_scenario& what, std::size_t at = SIZE_MAX,
                         errc code = errc::ok) {
    const test::temporary_directory directory;
    const std::filesystem::path path{directory.path()};
    std::ofstream{path / "disk.raw"} << std::string(510, 'x') << "\x55\xaa";
    std::ofstream{path / "secrets"} << "RESTIC_PASSWORD=correct-horse-battery-staple\n";
    std::ofstream{path / "stack"} << "stack: s\nvms: {new: {}}\ndisks: {more: {size: 1G}}\n";
    const auto with_path = [&](std::string line) {
      if (const auto i = line.find("DIR"); i != std::string::npos)
        line.replace(i, 3, path.string());
      return line;
    };
    auto before = what.before;
    for (auto& line : before) line = with_path(line);
    agreeable_cluster cluster{before};
    outcome out;
    const auto node = [&](const cli::request& r) {
      if (out.sent.size() == 200) throw keeps_trying{};
      const auto& kind = out.sent.emplace_back(kind_of(r));
      if (out.sent.size() - 1 == at && code == errc::ok) now_ms += 3'600'000;
      if (out.sent.size() <= at || code == errc::ok || kind != out.sent[at])
        return cluster.answer(r);
      pb::Answer failure;
      state::refuse(failure, code, "the test has failed this request");
      return failure;
    };
    try {
      const auto result = run(with_path(what.line), node);
      out.is_ok = result.ok();
      out.error = result.failure.message;
    } catch (const keeps_trying&) {
      out.error = "it keeps trying";
    }
    return out;
  }
};

TEST_F(procedure_faults, every_procedure_that_changes_something_has_a_scenario) {
  std::set<std::string> covered;
  for (const auto& one : fault_scenarios()) {
    const auto parsed = cli::parse_command(*cli::split_words(one.line));
    ASSERT_TRUE(parsed) << one.line << ": " << parsed.error().message;
    covered.insert(parsed->spec->name());
  }
  for (const auto& spec : cli::command_table()) {
    const auto& declared = spec.declares;
    const bool changes =
        declared.kind == cli::impact::change || declared.kind == cli::impact::log_entry;
    const bool has_steps = spec.steps != nullptr || spec.act == cli::action::several ||
                           declared.wait.follow != nullptr;
    EXPECT_TRUE(!changes || !has_steps || covered.contains(spec.name())) << spec.name();
  }
}

TEST_F(procedure_faults, no_change_follows_a_failed_read_and_no_success_a_failed_change) {
  for (const auto& one : fault_scenarios()) {
    SCOPED_TRACE(one.line);
    ASSERT_TRUE(cli::parse_command(*cli::split_words(one.line)));
    const auto plain = run_with_fault(one);
    EXPECT_TRUE(plain.is_ok) << plain.error;
    for (std::size_t at = 0; plain.is_ok && at < plain.sent.size(); ++at) {
      SCOPED_TRACE("request " + std::to_string(at) + ", " + plain.sent[at].name);
      for (const auto code : {errc::timeout, errc::connection_lost}) {
        const auto failed = run_with_fault(one, at, code);
        if (plain.sent[at].changes) {
          EXPECT_FALSE(failed.is_ok);
        } else {
          EXPECT_THAT(failed.changes_from(at), ::testing::IsEmpty());
          EXPECT_TRUE(!failed.is_ok || plain.changes_from(at).empty()) << "it reports success";
        }
      }
      const auto late = run_with_fault(one, at);
      auto expected = plain.changes_from(0);
      if (!late.is_ok) expected.resize(std::min(expected.size(), late.changes_from(0).size()));
      EXPECT_EQ(late.changes_from(0), expected) << "a late answer may only end the command";
    }
  }
}

}  // namespace
}  // namespace blixard::model
