// Tests of the VM actor: what it reports, how often, and when it may request a lease.
#include "actors/host/vm.hpp"

#include <gtest/gtest.h>
#include <poll.h>

#include <filesystem>
#include <fstream>

#include "actors/host/lease.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/record.hpp"
#include "tests/actors/stubs.hpp"

namespace blixard::actors::test {
namespace {

namespace fs = std::filesystem;

/// A temporary data directory, removed on destruction.
class directory {
 public:
  directory() { EXPECT_NE(::mkdtemp(path_.data()), nullptr); }
  ~directory() {
    std::error_code ignored;
    fs::remove_all(path_, ignored);
  }
  directory(const directory&) = delete;
  directory& operator=(const directory&) = delete;
  [[nodiscard]] const std::string& path() const { return path_; }

 private:
  std::string path_ = (fs::temp_directory_path() / "blixard-actors-XXXXXX").string();
};

struct managed : member_environment {
  directory data;
  std::unique_ptr<vm::supervisor> supervisor;

  managed() {
    to.router = system.spawn<router_stub>(seen);
    to.raft = system.spawn<raft_stub>(seen);
    raft_status r;
    r.leader = info.self;
    flags.set_raft(r);
  }
  void start() {
    vm::supervisor_options o;
    o.data_dir = data.path();
    supervisor = std::make_unique<vm::supervisor>(std::move(o));
    const auto started = supervisor->start();
    ASSERT_TRUE(started) << started.error().message;
    to.lease = system.spawn<lease_keeper>(nullptr, to, info, *vm::lease_page::open(lease_path()));
    to.vm = system.spawn<vm_manager>(to, info, *supervisor);
  }
  ~managed() {
    caf::anon_send_exit(to.vm, caf::exit_reason::user_shutdown);
    to.vm = nullptr;
    run();
  }
  [[nodiscard]] std::string lease_path() const { return data.path() + "/lease"; }
  [[nodiscard]] vm::lease_value lease() const {
    return vm::lease_page::open_readonly(lease_path())->current();
  }
  void sync(std::uint64_t incarnation, std::vector<vm_ptr> list = {}) {
    caf::anon_send(to.vm, vm_sync{incarnation, std::move(list)});
    run();
  }
  void tick() {
    caf::anon_send(to.vm, tick_atom::value);
    run();
  }
  void observe(std::uint64_t id, pb::Phase phase) {
    auto r = std::make_shared<pb::VmReport_One>();
    r->set_vm(id);
    r->set_phase(phase);
    caf::anon_send(to.vm, vm_observed{std::move(r)});
    run();
  }
  /// Returns the last report that the actor sent.
  pb::Command reported() {
    pb::Command c;
    if (seen.local_requests.empty()) return c;
    EXPECT_TRUE(parse(c, seen.local_requests.back()->body()));
    return c;
  }
  void answer(errc code) {
    pb::Answer a;
    a.set_error(static_cast<std::uint32_t>(code));
    const auto request = seen.local_requests.back()->header().request;
    caf::anon_send(to.vm, local_answer{request, answer_frame(request, a)});
    run();
  }
  /// Returns the time at which the node sent its nth lease request.
  [[nodiscard]] std::uint64_t requested_at(std::size_t nth) const {
    pb::LeaseRenewal r;
    EXPECT_TRUE(parse(r, seen.renewals.at(nth).frame->body()));
    return r.sent_ns();
  }
  void grant(std::uint64_t incarnation, std::uint64_t sent_ns, bool registered = true,
             node_id by = {}, std::uint64_t duration_ms = 6000) {
    pb::LeaseGrant g;
    g.set_incarnation(incarnation);
    g.set_sent_ns(sent_ns);
    g.set_duration_ms(duration_ms);
    g.set_registered(registered);
    caf::anon_send(to.lease,
                   lease_granted{by ? by : info.self,
                                 frame::make({.kind = frame_kind::lease_grant}, to_slice(g))});
    run();
  }
};

// ---------------------------------------------------------------- files

TEST(vm_actor, removes_the_files_that_the_cluster_lists_and_reports_the_others) {
  managed m;
  const std::string kept(uuid_bytes, 'k');
  const std::string released(uuid_bytes, 'g');
  for (const auto& id : {kept, released}) {
    const auto directory = m.data.path() + "/disks/" + uuid_text(id);
    fs::create_directories(directory);
    ASSERT_TRUE(write_file(directory + "/data", "what a guest wrote", false));
  }
  m.start();
  auto node = std::make_shared<pb::Node>();
  node->add_removals(released);
  caf::anon_send(m.to.vm, vm_sync{5, {}, node});
  m.run();
  pb::Command last_report;
  for (int i = 0; i < 20'000 && last_report.node_files().removed().empty(); ++i) {
    ::poll(nullptr, 0, 1);
    m.tick();
    last_report = m.reported();
  }
  ASSERT_EQ(last_report.node_files().removed_size(), 1);
  EXPECT_EQ(last_report.node_files().removed(0), released);
  ASSERT_EQ(last_report.node_files().kept_size(), 1);
  EXPECT_EQ(last_report.node_files().kept(0).id(), kept);
  EXPECT_TRUE(fs::exists(m.data.path() + "/disks/" + uuid_text(kept) + "/data"));
  EXPECT_FALSE(fs::exists(m.data.path() + "/disks/" + uuid_text(released)));
}

// ---------------------------------------------------------------- leases

TEST(vm_actor, requests_no_lease_before_it_is_registered) {
  managed m;
  m.start();
  m.tick();
  EXPECT_TRUE(m.seen.renewals.empty());
  m.sync(5);
  ASSERT_EQ(m.seen.renewals.size(), 1U);
  pb::LeaseRenewal r;
  ASSERT_TRUE(parse(r, m.seen.renewals[0].frame->body()));
  EXPECT_EQ(r.incarnation(), 5U);
  EXPECT_EQ(r.node(), m.info.self.value());
}

TEST(vm_actor, requests_no_lease_while_an_unassigned_vm_may_still_be_alive) {
  managed m;
  const auto directory = m.data.path() + "/vms/7";
  fs::create_directories(directory);
  // Hold the lock, like a guard that was suspended when its lease expired.
  auto alive = *take_lock(directory + "/" + vm::name_of::lock);
  m.start();
  m.sync(5);
  m.tick();
  EXPECT_TRUE(m.seen.renewals.empty())
      << "a lease would let this VM resume, although it runs on another node";
  m.grant(5, vm::boottime_ns());
  EXPECT_EQ(m.lease(), vm::lease_value{}) << "an unrequested grant is ignored";
  alive.reset();
  for (int i = 0; i < 20'000 && m.seen.renewals.empty(); ++i) {
    ::poll(nullptr, 0, 1);
    m.tick();
  }
  EXPECT_EQ(m.seen.renewals.size(), 1U);
  EXPECT_TRUE(fs::exists(directory)) << "a VM that was not deleted keeps its files";
}

TEST(vm_actor, requests_a_lease_despite_an_unassigned_vm_if_the_old_lease_is_still_valid) {
  managed m;
  const auto directory = m.data.path() + "/vms/7";
  fs::create_directories(directory);
  const auto alive = *take_lock(directory + "/" + vm::name_of::lock);
  vm::lease_page::open(m.lease_path())->extend(4, vm::boottime_ns() + 60'000'000'000);
  m.start();
  m.sync(5);
  EXPECT_EQ(m.seen.renewals.size(), 1U);
}

TEST(vm_actor, a_lease_starts_at_the_time_of_the_request_and_only_for_this_incarnation) {
  managed m;
  m.start();
  m.sync(5);
  caf::anon_send(m.to.lease, longer_lease_atom::value);  // causes a second request at once
  m.run();
  const auto before = m.requested_at(0);
  const auto sent = m.requested_at(1);
  m.grant(4, sent);
  m.grant(5, sent, false);
  EXPECT_EQ(m.lease(), vm::lease_value{});
  m.grant(5, sent);
  EXPECT_EQ(m.lease(), (vm::lease_value{5, sent + 6'000'000'000}));
  m.grant(5, before);
  EXPECT_EQ(m.lease().deadline_ns, sent + 6'000'000'000)
      << "a late grant must not shorten the lease";
}

TEST(vm_actor, a_grant_must_come_from_the_node_that_was_asked_and_match_a_request) {
  managed m;
  m.start();
  m.sync(5);
  const auto sent = m.requested_at(0);
  m.grant(5, sent, true, node_id{9});
  m.grant(5, sent + 3600'000'000'000);
  EXPECT_EQ(m.lease(), vm::lease_value{});
  m.grant(5, sent);
  EXPECT_EQ(m.lease().deadline_ns, sent + 6'000'000'000);
}

TEST(vm_actor, accepts_a_longer_lease_only_for_a_planned_stop) {
  managed m;
  m.start();
  m.sync(5);
  const auto first = m.requested_at(0);
  m.grant(5, first, true, {}, 60'000);
  EXPECT_EQ(m.lease().deadline_ns, first + 6'000'000'000);
  m.info.plan = longer_lease_state::asked;
  caf::anon_send(m.to.lease, longer_lease_atom::value);
  m.run();
  ASSERT_EQ(m.seen.renewals.size(), 2U) << "the request is sent immediately";
  m.grant(5, m.requested_at(1));
  EXPECT_EQ(m.info.plan, longer_lease_state::asked) << "this grant has only the normal length";
  m.grant(5, m.requested_at(1), true, {}, 60'000);
  EXPECT_EQ(m.lease().deadline_ns, m.requested_at(1) + 60'000'000'000);
  EXPECT_EQ(m.info.plan, longer_lease_state::granted);
}

// ---------------------------------------------------------------- reports

TEST(vm_actor, an_observed_phase_is_reported_until_it_is_acknowledged) {
  managed m;
  m.start();
  m.observe(1, pb::PHASE_RUNNING);
  EXPECT_TRUE(m.seen.local_requests.empty()) << "this incarnation is not registered yet";
  m.sync(5);
  ASSERT_EQ(m.seen.local_requests.size(), 1U);
  EXPECT_EQ(m.reported().vm_report().vms(0).phase(), pb::PHASE_RUNNING);
  EXPECT_GT(m.reported().time_ms(), 0);
  m.tick();
  EXPECT_EQ(m.seen.local_requests.size(), 1U) << "only one report is in flight at a time";
  m.answer(errc::no_leader);
  m.tick();
  ASSERT_EQ(m.seen.local_requests.size(), 2U) << "the report is retried";
  m.answer(errc::ok);
  m.tick();
  EXPECT_EQ(m.seen.local_requests.size(), 2U);
}

TEST(vm_actor, a_newer_report_replaces_a_lost_one) {
  managed m;
  m.start();
  m.sync(5);
  m.observe(1, pb::PHASE_STARTING);
  m.observe(1, pb::PHASE_RUNNING);
  m.observe(2, pb::PHASE_FAILED);
  m.answer(errc::timeout);
  m.tick();
  const auto c = m.reported();
  ASSERT_EQ(c.vm_report().vms_size(), 2);
  EXPECT_EQ(c.vm_report().vms(0).vm(), 1U);
  EXPECT_EQ(c.vm_report().vms(0).phase(), pb::PHASE_RUNNING);
  EXPECT_EQ(c.vm_report().vms(1).vm(), 2U);
}

TEST(vm_actor, many_reports_are_sent_in_batches) {
  managed m;
  m.start();
  m.sync(5);
  m.observe(1, pb::PHASE_RUNNING);
  for (std::uint64_t id = 2; id <= 301; ++id) m.observe(id, pb::PHASE_RUNNING);
  std::size_t seen = 0;
  std::size_t commands = 0;
  while (m.seen.local_requests.size() > commands) {
    ++commands;
    seen += static_cast<std::size_t>(m.reported().vm_report().vms_size());
    EXPECT_LE(m.reported().vm_report().vms_size(), 256);
    m.answer(errc::ok);
  }
  EXPECT_EQ(seen, 301U);
  EXPECT_EQ(commands, 3U);
}

// ---------------------------------------------------------------- consoles

TEST(vm_actor, a_console_read_continues_where_the_previous_answer_ended) {
  managed m;
  const auto directory = m.data.path() + "/vms/7";
  fs::create_directories(directory);
  const auto console = directory + "/" + vm::name_of::console;
  ASSERT_TRUE(write_file(console, "a\na\na\n", false));
  m.start();
  const auto ask = [&](const std::string& after) {
    caf::anon_send(m.to.vm, logs_request{.vm = 7, .lines = 2, .after = after});
    m.run();
    pb::Answer a;
    EXPECT_TRUE(parse(a, m.seen.answers.back().frame->body()));
    return a.lines();
  };
  const auto first = ask("");
  EXPECT_EQ(first.lines_size(), 2);
  EXPECT_EQ(ask(first.next()).lines_size(), 0);
  std::ofstream{console, std::ios::app} << "a\na\na\n";
  const auto second = ask(first.next());
  EXPECT_EQ(second.lines_size(), 3) << "all new lines, even if they repeat old ones";
  EXPECT_FALSE(second.skipped() || second.partial());
  EXPECT_TRUE(ask("of another node").skipped());
}

}  // namespace
}  // namespace blixard::actors::test
