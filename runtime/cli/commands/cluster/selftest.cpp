#include "runtime/cli/commands/cluster/selftest.hpp"

#include <algorithm>
#include <array>
#include <cmath>
#include <optional>
#include <set>
#include <sstream>

#include "messages/domain/error_details.hpp"
#include "messages/domain/link_faults.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/hotpaths.hpp"
#include "runtime/cli/commands/cluster/selftest_writer.hpp"
#include "runtime/cli/core/node_names.hpp"

namespace blixard::cli {
namespace {

constexpr std::string_view test_vm_prefix = "selftest-";
/// An election timeout is 150 ms or more, and a write waits for two or three syncs.
constexpr double fsync_max_seconds = 0.025;
constexpr double clock_offset_max_seconds = 1;
constexpr double speed_min_bytes = 5 * limits::MiB;
constexpr const char* nat_limits =
    "with --network nat, VMs have no names and cannot reach each other";
constexpr const char* check_speed =
    "check the link speed and the error counters of both hosts with ethtool";
constexpr const char* no_metric = "the node does not respond";

// The scripts that run in the guests, with BusyBox.
/// Prints each address in the arguments that does not answer a ping with $0 bytes less than the
/// MTU, or a small ping if $0 is 0.
constexpr const char* ping_script = R"(size=56
[ $0 = 0 ] || size=$(($(cat /sys/class/net/eth0/mtu) - $0))
for to; do { ping -q -c1 -W2 -s $size $to || ping -q -c3 -W3 -s $size $to; } >/dev/null 2>&1 || echo $to & done
wait)";
constexpr const char* ip_and_icmp_header_bytes = "28";
/// Writes a marker to the disk, starts a server that sends zeros, and prints the id of this boot.
constexpr const char* setup_script =
    R"(echo selftest | dd of=/dev/vda conv=fsync 2>/dev/null || exit
nc -ll -p 5001 -e cat /dev/zero </dev/null >/dev/null 2>&1 &
cat /proc/sys/kernel/random/boot_id)";
constexpr const char* identity_script =
    R"(dd if=/dev/vda iflag=direct count=1 2>/dev/null | grep -q selftest || echo lost its disk
cat /proc/sys/kernel/random/boot_id)";
constexpr const char* cpu_flags_script = R"(grep -m1 ^flags /proc/cpuinfo | tr '\n' ' ')";
/// Receives from $0 for a second. Prints the uptime and the received bytes, before and after.
constexpr const char* speed_script =
    R"(now() { read up rest </proc/uptime; read n </sys/class/net/eth0/statistics/rx_bytes; echo $up $n; }
now; sleep 2 | timeout 1 nc $0 5001 | { cat >/dev/null; now; })";

/// The outcome of one check.
struct verdict {
  pb::SelftestReport::Outcome outcome = pb::SelftestReport::PASSED;
  std::string detail = {};
  std::string remedy = {};
  std::optional<double> value = {};

  static verdict skipped(std::string why) { return {pb::SelftestReport::SKIPPED, std::move(why)}; }
  static verdict failed(std::string why, std::string remedy) {
    return {pb::SelftestReport::FAILED, std::move(why), std::move(remedy)};
  }
  [[nodiscard]] bool is_passed() const { return outcome == pb::SelftestReport::PASSED; }
  [[nodiscard]] verdict with(double measured) && {
    value = measured;
    return std::move(*this);
  }
};

struct tested_node {
  pb::Node info;
  std::string vm = {};  // empty unless it was created
  std::string address = {};
  std::string boot_id = {};  // empty unless the guest has booted
  bool has_kvm = false;
  std::string cpu_model = {};
  std::optional<std::pair<double, double>> syncs_before = {};  // total seconds, and count
  std::vector<std::pair<const char*, verdict>> checks = {};

  [[nodiscard]] std::string id() const { return std::to_string(info.id()); }
  [[nodiscard]] bool has_nat() const { return info.network() == "nat"; }
  /// The remedy for a failure whose cause the test cannot tell.
  [[nodiscard]] std::string see_log() const {
    return "look for the cause in `event list` and in the log of node " + id();
  }
};

class selftest {
 public:
  selftest(const invocation& inv, command_runner& runner, std::uint32_t run_id)
      : inv_(inv),
        runner_(runner),
        prefix_(std::string{test_vm_prefix} + hex_digits(run_id).substr(10) + "-") {}

  command_result run() {
    if (const auto ok = check_flags().and_then([&] { return select_nodes(); }); !ok)
      return result_of(ok.error());
    for (auto& node : nodes_) node.syncs_before = syncs_of(node);
    for (auto& node : nodes_) create_vm(node);
    for (auto& node : nodes_)
      if (node.checks.empty()) check(node, "boot", &selftest::boot);
    // The network is tested while each VM is still on its own node.
    for (auto& node : nodes_)
      check_guest(node, {{"kvm", &selftest::kvm},
                         {"cpu", &selftest::cpu},
                         {"network", &selftest::network},
                         {"mtu", &selftest::mtu},
                         {"dns", &selftest::dns},
                         {"speed", &selftest::speed}});
    for (auto& node : nodes_)
      check_guest(node, {{"replica", &selftest::replica},
                         {"snapshot", &selftest::snapshot},
                         {"resume", &selftest::resume},
                         {"migration", &selftest::migration}});
    for (auto& node : nodes_) check(node, "fsync", &selftest::fsync);
    for (auto& node : nodes_) check(node, "link", &selftest::link);
    check_clocks();
    const auto cleaned = clean_up();
    runner_.show_progress({});
    return result(cleaned);
  }

 private:
  using words = std::vector<std::string>;
  using mode = command_runner::mode;
  using answer = tl::expected<pb::Answer, error>;
  using check_fn = verdict (selftest::*)(tested_node&);
  using check_list = std::initializer_list<std::pair<const char*, check_fn>>;

  // ---------------------------------------------------------------- commands

  answer ask(words line, mode how = mode::interruptible) {
    line.insert(line.begin() + 2, {"--timeout", timeout_});
    auto command = parse_command(line);
    if (!command) return tl::unexpected(command.error());
    command->nodes = inv_.nodes;
    const auto got = runner_.run(*command, how);
    if (got.ok()) return *got.answer;
    auto why = got.failure;
    if (got.answer)
      for (const auto& node : got.answer->decision().rejected())
        for (const auto& reason : node.reasons())
          if (node.node() == current_) why.message += "; " + reason;
    return tl::unexpected(std::move(why));
  }

  /// Runs a command that takes --tenant.
  answer act(words line, mode how = mode::interruptible) {
    line.insert(line.begin() + 2, {"--tenant", tenant_});
    return ask(std::move(line), how);
  }

  /// Runs a shell script in the VM's guest, and returns its output.
  tl::expected<std::string, error> in_guest(const std::string& vm, const char* script,
                                            const words& arguments = {}) {
    words line{"vm", "exec", vm, "--", "sh", "-c", script};
    line.insert(line.end(), arguments.begin(), arguments.end());
    const auto got = act(std::move(line));
    if (!got) return tl::unexpected(got.error());
    const auto& output = got->guest_output();
    if (output.exit_code() == 0) return output.out();
    return tl::unexpected(
        make_error(errc::invalid_state, "a command in the guest failed: " + excerpt(output.err())));
  }

  std::optional<samples> metrics_of(const tested_node& node, const std::string& filter) {
    const auto got = ask({"metrics", filter, "--node", node.id()});
    return got ? std::optional{read_samples(got->lines().lines())} : std::nullopt;
  }

  // ---------------------------------------------------------------- preparing and cleaning up

  tl::expected<void, error> check_flags() {
    const auto timeout_ms = parse_duration_ms(timeout_);
    if (!timeout_ms) return tl::unexpected(timeout_ms.error());
    timeout_ms_ = static_cast<std::int64_t>(*timeout_ms);
    if (is_dns_label(tenant_)) return {};
    return tl::unexpected(
        make_error(errc::invalid_argument, "--tenant is not a valid name", label_hint(tenant_)));
  }

  tl::expected<void, error> select_nodes() {
    const auto listed = ask({"node", "list"});
    if (!listed) return tl::unexpected(listed.error());
    const auto wanted = inv_.values("--node");
    for (const auto& info : listed->nodes().nodes()) {
      const tested_node node{info};
      if (info.state() == pb::NODE_LEFT) continue;
      if (info.state() == pb::NODE_DOWN) down_.insert(info.id());
      vm_nodes_ += info.state() == pb::NODE_READY && offers_qemu(info) ? 1 : 0;
      if (wanted.empty() || std::ranges::count(wanted, node.id()) != 0) nodes_.push_back(node);
    }
    for (const auto& id : wanted)
      if (std::ranges::count(nodes_, id, &tested_node::id) == 0)
        return tl::unexpected(
            make_error(errc::not_found, "there is no node " + id, "see `node list`"));
    return {};
  }

  static bool offers_qemu(const pb::Node& node) {
    return std::ranges::count(node.backends(), pb::BACKEND_QEMU) != 0;
  }

  [[nodiscard]] std::optional<verdict> obstacle_to_booting(const tested_node& node) const {
    const auto& info = node.info;
    if (info.incarnation() == 0) return verdict::skipped("the node runs no VMs");
    if (info.state() == pb::NODE_DOWN)
      return verdict::failed("the node is down",
                             "start it, or remove it with `cluster remove " + node.id() + "`");
    if (info.state() != pb::NODE_READY)
      return inv_.has("--node") || vm_nodes_ == 0
                 ? verdict::failed("the node accepts no new VMs",
                                   "run `node undrain " + node.id() + "` first")
                 : verdict::skipped("the node accepts no new VMs");
    if (offers_qemu(info)) return std::nullopt;
    return verdict::failed("the node does not offer QEMU",
                           "install qemu-system-x86, and restart the node");
  }

  answer create(const tested_node& node, const std::string& vm, const words& flags) {
    auto line = split_words("vm create " + vm + " --node " + node.id() +
                            " --backend qemu --memory 192M --disk 16M --append quiet --priority 0 "
                            "--restart never --ttl " +
                            std::to_string(15 + 2 * nodes_.size()) + "m")
                    .value();
    if (const auto network = inv_.value("--network"))
      line.insert(line.end(), {"--network", *network});
    line.insert(line.end(), flags.begin(), flags.end());
    auto created = act(std::move(line), mode::to_the_end);
    if (created || outcome_of(created.error().code) != outcome::fail) vms_.push_back(vm);
    return created;
  }

  void create_vm(tested_node& node) {
    current_ = node.info.id();
    if (const auto obstacle = obstacle_to_booting(node)) {
      node.checks.emplace_back("boot", *obstacle);
      return;
    }
    if (runner_.is_interrupted()) return;
    // Some hosts fail only with several vCPUs. A node needs room for two such VMs at a time.
    const bool has_room = std::ranges::all_of(nodes_, [](const tested_node& n) {
      return n.info.capacity().vcpus() >= n.info.allocated().vcpus() + 4;
    });
    auto created = create(node, prefix_ + node.id(), has_room ? words{"--vcpus", "2"} : words{});
    if (created) {
      node.vm = prefix_ + node.id();
      return;
    }
    auto& why = created.error();
    if (why.code == errc::permission_denied)
      why.hint = "name a tenant of which you are an operator with --tenant";
    node.checks.emplace_back("boot", failure_of(node, why));
  }

  /// Deletes the VMs from vms_[first] on, and forgets them if that succeeds.
  tl::expected<void, error> delete_vms(std::size_t first) {
    tl::expected<void, error> out;
    for (auto i = first; i < vms_.size(); ++i) remove({"vm", "delete", vms_[i], "--now"}, out);
    for (auto i = first; i < vms_.size() && out; ++i)
      remove({"wait", "vm", vms_[i], "--for", "deleted"}, out);
    if (out) vms_.resize(first);
    return out;
  }

  void remove(words line, tl::expected<void, error>& outcome) {
    const auto got = act(std::move(line), mode::to_the_end);
    if (!got && got.error().code != errc::not_found) outcome = tl::unexpected(got.error());
  }

  /// Also deletes the snapshots that a killed test has left; they have no TTL.
  tl::expected<void, error> clean_up() {
    runner_.show_progress("deleting the test VMs");
    auto out = delete_vms(0);
    const auto listed = ask({"snapshot", "list"}, mode::to_the_end).value_or(pb::Answer{});
    for (const auto& image : listed.images().items())
      if (const auto& of = image.source(); of.tenant() == tenant_ && of.vm_deleted() &&
                                           of.vm().starts_with(test_vm_prefix) &&
                                           image.name().ends_with("@selftest"))
        remove({"snapshot", "delete", of.vm() + "@selftest"}, out);
    return out;
  }

  command_result result(const tl::expected<void, error>& cleaned) {
    auto answer = std::make_shared<pb::Answer>();
    auto& report = *answer->mutable_selftest();
    std::size_t failures = 0;
    for (const auto& node : nodes_)
      for (const auto& [name, found] : node.checks) {
        auto& check = *report.add_checks();
        check.set_node(node.info.id());
        check.set_name(name);
        check.set_outcome(found.outcome);
        check.set_detail(found.detail);
        check.set_remedy(found.remedy);
        if (found.value) check.set_value(*found.value);
        failures += found.outcome == pb::SelftestReport::FAILED ? 1 : 0;
      }
    command_result out{.answer = std::move(answer)};
    if (!cleaned)
      out.failure =
          make_error(errc::invalid_state, "the test could not clean up: " + cleaned.error().message,
                     "its VMs delete themselves later, and the next test deletes their snapshots");
    else if (runner_.is_interrupted())
      out.failure = make_error(errc::cancelled, "interrupted; the test VMs were deleted");
    else if (failures != 0)
      out.failure =
          make_error(errc::invalid_state,
                     std::to_string(failures) + (failures == 1 ? " check" : " checks") + " failed");
    return out;
  }

  // ---------------------------------------------------------------- running checks

  void check(tested_node& node, const char* name, check_fn run_check) {
    if (runner_.is_interrupted()) return;
    current_ = node.info.id();
    runner_.show_progress("node " + inv_.names().of(current_) + ": " + name);
    auto found = (this->*run_check)(node);
    if (!runner_.is_interrupted()) node.checks.emplace_back(name, std::move(found));
  }

  void check_guest(tested_node& node, check_list checks) {
    for (const auto& [name, run_check] : checks)
      if (node.boot_id.empty())
        node.checks.emplace_back(name, verdict::skipped("no test VM runs there"));
      else
        check(node, name, run_check);
  }

  static bool has_passed(const tested_node& node, std::string_view name) {
    return std::ranges::any_of(node.checks, [name](const auto& check) {
      return check.first == name && check.second.is_passed();
    });
  }

  /// Keeps only the hints of refusals. The others are about the test VM, which is deleted by the
  /// time they are read.
  [[nodiscard]] static verdict failure_of(const tested_node& node, const error& why) {
    if (why.details.cause == error_cause::default_guest_lacks_agent)
      return verdict::failed(why.message, "run `blixard guest --agent` on the nodes");
    const bool is_refusal = why.code == errc::permission_denied ||
                            why.code == errc::quota_exceeded || why.code == errc::unplaceable ||
                            why.code == errc::unsupported || why.code == errc::invalid_argument;
    return verdict::failed(why.message,
                           is_refusal && !why.hint.empty() ? why.hint : node.see_log());
  }

  /// Returns the next node with a running test VM, in a ring, or null if there is no other.
  [[nodiscard]] const tested_node* next_after(const tested_node& node) const {
    const auto at = static_cast<std::size_t>(&node - nodes_.data());
    for (std::size_t step = 1; step < nodes_.size(); ++step)
      if (const auto& other = nodes_[(at + step) % nodes_.size()]; !other.address.empty())
        return &other;
    return nullptr;
  }

  // ---------------------------------------------------------------- the guest and its network

  verdict boot(tested_node& node) {
    const auto output = act({"wait", "vm", node.vm}).and_then([&](const pb::Answer& shown) {
      node.has_kvm = shown.vm().accelerator() == "kvm";
      node.cpu_model = shown.vm().started_as().cpu();
      return in_guest(node.vm, setup_script).map([&](std::string id) {
        node.address = shown.vm().nics().empty() ? "none" : shown.vm().nics(0).address();
        return id;
      });
    });
    if (!output) return failure_of(node, output.error());
    node.boot_id = *output;
    return {};
  }

  verdict kvm(
      tested_node& node) {  // NOLINT(readability-convert-member-functions-to-static): a check_fn
    if (node.has_kvm) return {};
    return verdict::failed("guests are emulated, which is many times slower",
                           "enable virtualization in the host's firmware and restart the node; its "
                           "log names the cause");
  }

  /// Never fails: a guest that lacks features of its host is the price of live migration.
  verdict cpu(tested_node& node) {
    if (!node.has_kvm) return verdict::skipped("guests are emulated");
    const auto flags = in_guest(node.vm, cpu_flags_script);
    if (!flags) return failure_of(node, flags.error());
    std::string lost;
    for (const auto& feature : node.info.qemu().host_features())
      if (!flags->contains(" " + feature + " ")) lost += (lost.empty() ? "" : ", ") + feature;
    if (lost.empty()) return {};
    return {.detail = "guests get CPU model " + node.cpu_model + ", without the host's " + lost,
            .remedy = "`--cpu host` gives a VM all features, but no live migration"};
  }

  /// Pings all other test VMs, and fails with the nodes of those that do not answer.
  verdict ping_others(tested_node& node, const char* header_bytes, const std::string& what,
                      std::string remedy) {
    words arguments{header_bytes};
    for (const auto& other : nodes_)
      if (&other != &node && !other.address.empty()) arguments.push_back(other.address);
    const auto silent = in_guest(node.vm, ping_script, arguments);
    if (!silent) return failure_of(node, silent.error());
    name_list names;
    for (const auto& other : nodes_)
      if (!other.address.empty() &&
          ("\n" + *silent).find("\n" + other.address + "\n") != std::string::npos)
        names.add("node " + other.id());
    if (silent->empty()) return {};
    return verdict::failed(what + " do not reach the VMs on " + names.text(), std::move(remedy));
  }

  verdict network(tested_node& node) {
    if (node.has_nat()) return verdict::skipped(nat_limits);
    if (next_after(node) == nullptr) return verdict::skipped("this needs a test VM within reach");
    return ping_others(node, "0", "packets",
                       "`node show " + node.id() +
                           "` must show the network `routed`, and the hosts' firewalls must allow "
                           "UDP port 7700, or 4789 without WireGuard");
  }

  verdict mtu(tested_node& node) {
    if (!has_passed(node, "network")) return verdict::skipped("this needs a test VM within reach");
    return ping_others(node, ip_and_icmp_header_bytes, "full-sized packets",
                       "give the hosts' interfaces an MTU that every switch and router between "
                       "them carries, and restart the nodes");
  }

  /// Returns true if the guest gets an IPv4 address for the name.
  tl::expected<bool, error> resolves(const tested_node& node, const std::string& name) {
    constexpr const char* script =
        R"(nslookup -type=a "$0" 2>&1 | grep -A1 ^Name: | grep ^Address; true)";
    return in_guest(node.vm, script, {name}).map([](const std::string& out) {
      return !out.empty();
    });
  }

  verdict dns(tested_node& node) {
    if (node.has_nat() && !inv_.has("--resolve")) return verdict::skipped(nat_limits);
    const auto inside = node.has_nat() ? true : resolves(node, node.vm);
    if (!inside) return failure_of(node, inside.error());
    if (!*inside)
      return verdict::failed("the guest cannot look up the name of a VM",
                             "`node show " + node.id() +
                                 "` must show the network `routed` or `local`, and the host's "
                                 "firewall must let guests reach its port 53");
    const auto name = inv_.value("--resolve");
    const auto outside = name ? resolves(node, *name) : true;
    if (!outside) return failure_of(node, outside.error());
    if (*outside) return {};
    return verdict::failed("the guest cannot look up " + name.value_or(""),
                           "correct the host's /etc/resolv.conf, or name a server with `network "
                           "set NAME --dns ADDRESS`");
  }

  verdict speed(tested_node& node) {
    if (!has_passed(node, "mtu")) return verdict::skipped("this needs a test VM within reach");
    const auto& other = *next_after(node);
    const auto output = in_guest(node.vm, speed_script, {other.address});
    if (!output) return failure_of(node, output.error());
    std::array<double, 2> seconds{};
    std::array<double, 2> bytes{};
    std::istringstream{*output} >> seconds[0] >> bytes[0] >> seconds[1] >> bytes[1];
    const auto rate = std::max(0.0, bytes[1] - bytes[0]) / std::max(seconds[1] - seconds[0], 0.01);
    // An emulated guest is slower than any network.
    if (rate >= speed_min_bytes || !node.has_kvm || !other.has_kvm) return verdict{}.with(rate);
    return verdict::failed("the guest receives only " + format_size(std::llround(rate)) +
                               "/s from node " + other.id(),
                           check_speed)
        .with(rate);
  }

  // ---------------------------------------------------------------- disks and memory

  verdict replica(tested_node& node) {
    if (vm_nodes_ < 2) return verdict::skipped("this needs a second node");
    for (const auto end_ms = runner_.unix_ms() + timeout_ms_;; runner_.pause_ms(200)) {
      const auto shown = act({"vm", "show", node.vm});
      if (!shown) return failure_of(node, shown.error());
      const auto& disks = shown->vm().disks();
      if (!disks.empty() && std::ranges::count_if(disks[0].copies(), is_in_sync) >= 2) break;
      if (disks.empty() || disks[0].copies_size() < 2)
        return verdict::failed("no other node accepted a replica of the disk",
                               "`node list` shows which nodes have disk space left");
      if (runner_.unix_ms() >= end_ms)
        return verdict::failed("the disk's replica did not get in sync", node.see_log());
    }
    const auto compared = act({"disk", "verify", node.vm});
    return compared ? verdict{} : failure_of(node, compared.error());
  }

  /// Takes a snapshot while the guest writes, and reads it in a clone. `flags` select the pool.
  /// Returns what is wrong with the snapshot's content, or an empty string.
  tl::expected<std::string, error> fault_of_snapshot(const tested_node& node, const std::string& vm,
                                                     words flags) {
    const auto before = in_guest(vm, selftest_writer::start_script);
    if (!before) return before;
    const auto name = vm + "@selftest";
    const auto clone = vm + "-clone";
    const auto taken = act({"snapshot", "create", name}, mode::to_the_end);
    const auto stopped = in_guest(vm, selftest_writer::stop_script);
    if (!taken) return tl::unexpected(taken.error());
    flags.insert(flags.end(), {"--image", name, "--replicas", "1"});
    const auto others = vms_.size();
    auto after =
        stopped.and_then([&](const auto&) { return create(node, clone, flags); })
            .and_then([&](const auto&) {
              return act({"wait", "vm", clone});
            })
            .and_then([&](const auto&) { return in_guest(clone, selftest_writer::read_script); });
    auto deleted = delete_vms(others);
    if (deleted) remove({"snapshot", "delete", name}, deleted);
    if (after && !deleted) return tl::unexpected(deleted.error());
    return after.map(
        [&](const std::string& read) { return selftest_writer::fault_in(*before, read); });
  }

  /// Any pool but the default one gets a VM of its own.
  verdict snapshot_in_pool(const tested_node& node, const std::string& pool, int number) {
    const bool is_default = pool.empty();
    const auto vm = is_default ? node.vm : node.vm + "-pool" + std::to_string(number);
    const auto flags = is_default ? words{} : words{"--pool", pool};
    const auto others = vms_.size();
    const auto booted = is_default ? answer{} : create(node, vm, flags).and_then([&](const auto&) {
      return act({"wait", "vm", vm});
    });
    const auto fault =
        booted.and_then([&](const auto&) { return fault_of_snapshot(node, vm, flags); });
    (void)delete_vms(others);  // clean_up() tries again, and reports a failure
    if (fault && fault->empty()) return {};
    auto out = !fault
                   ? failure_of(node, fault.error())
                   : verdict::failed(
                         "a snapshot of a writing guest " + *fault,
                         "update Blixard on node " + node.id() +
                             "; until this check passes, stop its VMs for snapshots and backups");
    if (!is_default) out.detail = "pool " + pool + ": " + out.detail;
    return out;
  }

  verdict snapshot(tested_node& node) {
    auto out = snapshot_in_pool(node, {}, 0);
    for (int number = 0; const auto& pool : node.info.pools())
      if (out.is_passed() && !pool.name().empty())
        out = snapshot_in_pool(node, pool.name(), ++number);
    return out;
  }

  /// Runs the commands, and checks that the guest has kept its memory and its disk.
  verdict guest_survives(tested_node& node, std::initializer_list<words> commands) {
    for (const auto& line : commands)
      if (const auto done = act(line); !done) return failure_of(node, done.error());
    const auto id = in_guest(node.vm, identity_script);
    if (!id) return failure_of(node, id.error());
    if (*id == node.boot_id) return {};
    const bool has_rebooted = !id->ends_with(node.boot_id);
    node.boot_id.clear();
    return verdict::failed(
        has_rebooted ? "the guest lost its memory" : "the guest lost its disk's contents",
        node.see_log());
  }

  verdict resume(tested_node& node) {
    return guest_survives(node, {{"vm", "suspend", node.vm},
                                 {"wait", "vm", node.vm, "--for", "suspended"},
                                 {"vm", "resume", node.vm},
                                 {"wait", "vm", node.vm}});
  }

  verdict migration(tested_node& node) {
    if (vm_nodes_ < 2) return verdict::skipped("this needs a second node");
    words migrate{"vm", "migrate", node.vm, "--verify", "--until-done"};
    if (const auto* other = next_after(node)) migrate.insert(migrate.end(), {"--to", other->id()});
    return guest_survives(node, {{"vm", "set", node.vm, "--node", "any"}, migrate});
  }

  // ---------------------------------------------------------------- the host

  std::optional<std::pair<double, double>> syncs_of(const tested_node& node) {
    const std::string name = "blixard_wal_fsync_duration_seconds";
    auto values = node.info.state() == pb::NODE_DOWN ? std::nullopt : metrics_of(node, name);
    if (!values) return std::nullopt;
    return std::pair{(*values)[name + "_sum"], (*values)[name + "_count"]};
  }

  /// Takes the mean over the test, whose commands every node has written to its log.
  verdict fsync(tested_node& node) {
    const auto before = node.syncs_before;
    const auto after = syncs_of(node);
    if (!before || !after) return verdict::skipped(no_metric);
    if (after->second <= before->second) return verdict::skipped("nothing was written to its log");
    const auto mean = (after->first - before->first) / (after->second - before->second);
    if (mean <= fsync_max_seconds) return verdict{}.with(mean);
    return verdict::failed(
               "syncing the log takes " + format_duration_ns(std::llround(mean * 1e9)) +
                   ", which delays every command",
               "move the data directory to an SSD, preferably one with power-loss protection")
        .with(mean);
  }

  /// Tests the host's own paths, on both networks. The value is the speed of the slowest.
  verdict link(tested_node& node) {
    if (node.info.state() == pb::NODE_DOWN) return verdict::skipped(no_metric);
    const auto got = ask({"cluster", "network", "--node", node.id(), "--speed"});
    if (!got) return verdict::skipped(no_metric);
    auto out = verdict::skipped("this needs a second node");
    for (const auto& path : got->paths().paths()) {
      if (down_.contains(path.to())) continue;
      const auto name = std::string{path.is_second() ? "the second" : "the"} + " path to node " +
                        std::to_string(path.to());
      const auto& [what, check] = wording_of(static_cast<path_verdict>(path.verdict()));
      if (path.verdict() != pb::PATH_SOUND)
        return verdict::failed(name + " " + what, std::string{"check "} + check);
      const auto rate = static_cast<double>(path.bytes_per_second());
      if (rate == 0 || rate >= out.value.value_or(INFINITY)) continue;
      out = rate >= speed_min_bytes
                ? verdict{}
                : verdict::failed(
                      name + " carries only " + format_size(path.bytes_per_second()) + "/s",
                      check_speed);
      out.value = rate;
    }
    return out;
  }

  /// Returns how far the node's clock is ahead of this client's, from the quickest of three
  /// queries.
  std::optional<double> clock_offset_of(const tested_node& node) {
    const std::string name = "blixard_time_seconds";
    std::optional<double> offset;
    std::int64_t quickest_ms = INT64_MAX;
    for (int attempt = 0; attempt < 3 && node.info.state() != pb::NODE_DOWN; ++attempt) {
      const auto sent_ms = runner_.unix_ms();
      const auto values = metrics_of(node, name);
      const auto took_ms = runner_.unix_ms() - sent_ms;
      if (!values || !values->contains(name)) break;
      if (took_ms >= quickest_ms) continue;
      quickest_ms = took_ms;
      offset = values->at(name) - static_cast<double>(2 * sent_ms + took_ms) / 2000;
    }
    return offset;
  }

  /// Compares each clock with the median. The client's own clock breaks a tie.
  void check_clocks() {
    std::vector<std::optional<double>> offsets;
    std::vector<double> sorted;
    for (const auto& node : nodes_)
      if (const auto offset = offsets.emplace_back(clock_offset_of(node)))
        sorted.push_back(*offset);
    if (runner_.is_interrupted()) return;
    if (sorted.size() % 2 == 0) sorted.push_back(0);
    std::ranges::sort(sorted);
    const auto median = sorted.size() == 1 ? 0 : sorted[sorted.size() / 2];
    for (std::size_t i = 0; i < nodes_.size(); ++i) {
      const auto offset = offsets[i].value_or(0) - median;
      nodes_[i].checks.emplace_back(
          "clock",
          !offsets[i] ? verdict::skipped(no_metric)
          : std::abs(offset) <= clock_offset_max_seconds
              ? verdict{}.with(offset)
              : verdict::failed(
                    "its clock is " + format_duration_ns(std::llround(std::abs(offset) * 1e9)) +
                        (offset < 0 ? " behind" : " ahead"),
                    "run an NTP client on every host, such as systemd-timesyncd or chrony")
                    .with(offset));
    }
  }

  const invocation& inv_;
  command_runner& runner_;
  const std::string prefix_;  // of the names of this run's VMs
  const std::string tenant_ = inv_.value("--tenant").value_or("selftest");
  const std::string timeout_ = inv_.value("--timeout").value_or("120");
  std::int64_t timeout_ms_ = 0;
  std::vector<tested_node> nodes_;
  std::set<std::uint64_t> down_;
  words vms_;                  // that may exist
  std::size_t vm_nodes_ = 0;   // how many nodes of the whole cluster accept guests
  std::uint64_t current_ = 0;  // the node that is being tested
};

}  // namespace

command_result run_selftest(const invocation& inv, command_runner& runner, std::uint32_t run_id) {
  return selftest{inv, runner, run_id}.run();
}

}  // namespace blixard::cli
