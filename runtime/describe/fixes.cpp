#include "runtime/describe/fixes.hpp"

#include "messages/domain/levels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/text.hpp"

namespace blixard::describe {
namespace {

/// The subject of a fix: a node and the reason against it.
struct obstacle {
  const reason& why;
  std::uint64_t id;
  bool has_disk;  // the VM's disk is on this node, so no other node helps
  std::string node;
  const text_context& v;
};

std::string state_fix(const obstacle& o) {
  const std::string id = o.v.name_or_id(o.id);
  const std::string again = "let " + o.node + " join again";
  const auto rejoin_fix = [&] {
    const auto join = "`cluster join " + std::to_string(o.id) + " HOST:PORT`";
    if (o.v.level < codes_level) return o.v.level == 0 ? again : again + ": " + join;
    return again + ": `node invite --id " + std::to_string(o.id) +
           "`, or if `init` has not made the cluster, " + join;
  };
  if (o.why.code() == reason::NODE_LEAVES) return rejoin_fix();
  switch (static_cast<pb::NodeState>(number_of(o.why, 0))) {
    case pb::NODE_CORDONED:
      return o.v.level == 0 ? "uncordon " + o.node : "`node uncordon " + id + "`";
    case pb::NODE_JOINING:
      return "wait until " + o.node + " has registered";
    case pb::NODE_DRAINING:
      return o.v.level < codes_level ? "stop draining " + o.node : "`node undrain " + id + "`";
    case pb::NODE_LEFT:
      return rejoin_fix();
    case pb::NODE_DISK_FULL:
      return "free space on the disk with the data directory of " + o.node;
    case pb::NODE_DOWN:
    case pb::NODE_READY:
    case pb::NodeState_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::NodeState_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return "bring " + o.node + " back";
}

std::string amount_fix(const obstacle& o) {
  const auto need = number_of(o.why, 0);
  const auto free = number_of(o.why, 1);
  const bool fits_when_empty = need <= number_of(o.why, 2);
  const auto free_up = [&] { return "free " + amount(o.v, o.why, need - free) + " on " + o.node; };
  if (o.has_disk)
    return fits_when_empty ? free_up() : "give " + o.node + " at least " + amount(o.v, o.why, need);
  std::string out =
      fits_when_empty ? free_up() : "add a node with at least " + amount(o.v, o.why, need);
  // format_size() may round up, but it is exact for up to four digits.
  std::uint64_t unit = 1;
  while (o.v.level >= codes_level && o.why.code() != reason::LACKS_VCPUS && free / unit >= 10'000)
    unit *= 1024;
  if (free > 0) out += " or ask for at most " + amount(o.v, o.why, free / unit * unit);
  return out;
}

std::string label_fix(const obstacle& o) {
  const std::string instead = " or drop that constraint";
  if (o.v.level == 0) return "give " + o.node + " " + wanted_label(o.why) + instead;
  const bool any_value = number_of(o.why, 0) != 0;
  const bool must_lack = number_of(o.why, 1) != 0;
  return "start " + o.node + (must_lack ? " without" : " with") + " --label " + name_of(o.why, 0) +
         "=" + (any_value ? "..." : name_of(o.why, 1)) + instead;
}

std::string pin_fix(const obstacle& o) {
  const std::string pinned = o.v.name_or_id(number_of(o.why, 0));
  if (o.v.level == 0) return "pin the VM to " + o.node + " instead of node " + pinned;
  return "create it with --node " + o.v.name_or_id(o.id) + " instead of --node " + pinned;
}

std::string fix_of(const obstacle& o) {
  switch (o.why.code()) {
    case reason::PINNED:
      return pin_fix(o);
    case reason::NAMES_NO_NODE:
      return "name " + o.node + " as the node to run on";
    case reason::NODE_STATE:
    case reason::NODE_LEAVES:
      return state_fix(o);
    case reason::NODE_STOPS:
      return "wait until " + o.node + " is back";
    case reason::READ_ONLY:
      return "make the data directory of " + o.node + " writable";
    case reason::LACKS_BACKEND:
      return "start " + o.node + " with --backend " +
             (name_of(o.why, 0) == backend_name(pb::BACKEND_AUTO) ? "qemu" : name_of(o.why, 0));
    case reason::LACKS_FIRMWARE:
      return "install the package ovmf on " + o.node + " and restart Blixard there";
    case reason::LACKS_GUEST:
      return "run `BLIXARD_GUEST_DIR=" + name_of(o.why, 0) + " blixard guest` on " + o.node +
             " or give the VM a --disk-image";
    case reason::LACKS_CPU:
      return "use --cpu " + (name_of(o.why, 1).empty() ? "auto" : name_of(o.why, 1)) +
             " instead, which " + o.node + " supports";
    case reason::LACKS_SWTPM:
      return "install the package swtpm on " + o.node + " and restart the node";
    case reason::LACKS_LABEL:
      return label_fix(o);
    case reason::LACKS_VCPUS:
    case reason::LACKS_MEMORY:
    case reason::LACKS_DISK:
    case reason::LACKS_POOL_SPACE:
      return amount_fix(o);
    case reason::TRASH_HAS_THE_SPACE:
      return "wait until the trash on " + o.node + " has freed " +
             size_text(number_of(o.why, 0) - number_of(o.why, 1), o.v.level) +
             ", or give up deleted VMs with `trash delete NAME`; those of all tenants count: see "
             "`trash list`";
    case reason::LACKS_POOL:
      return "add the pool to " + o.node + ": `pool add " + name_of(o.why, 0) + " DIR --node " +
             o.v.name_or_id(o.id) + "`";
    case reason::POOL_UNAVAILABLE:
      return "make pool " + quote(name_of(o.why, 0)) + " available on " + o.node +
             ": see `pool list`";
    case reason::GROUP_FULL:
      return "allow " + std::to_string(number_of(o.why, 0) + 1) +
             " per node of anti-affinity group " + quote(name_of(o.why, 0)) + " or add a node";
    case reason::PORT_TAKEN:
      return (o.v.level < codes_level ? "forward another port of the host than "
                                      : "forward a host port other than ") +
             std::to_string(number_of(o.why, 0)) + " or add a node";
    case reason::LACKS_DEVICE:
      return "start " + o.node + " with --device " + name_of(o.why, 0) +
             "=ADDRESS or remove that device from the VM";
    case reason::DEVICE_TAKEN:
      return "remove device " + quote(name_of(o.why, 0)) + " from the VM that uses it on " + o.node;
    case reason::DISK_ELSEWHERE:
      return "bring " + node_names(o.why.n(), o.v.names) + " back";
    default:
      return "fix this problem on " + o.node + ": " + o.v.sentence_for(o.why);
  }
}

/// The fix of last resort, for when no node with the VM's disk is up.
std::string accept_loss_text(const text_context& v, const reason& fix) {
  std::string out = v.level < codes_level
                        ? "start it elsewhere without what is there: `vm start "
                        : "start it elsewhere and accept the loss of data: `vm start ";
  out += name_of(fix, 0);
  if (name_of(fix, 1) != default_tenant) out += " --tenant " + name_of(fix, 1);
  return out + " --accept-loss`";
}

std::string fix_sentence(const text_context& v, const reason& fix) {
  switch (fix.code()) {
    case reason::ADD_NODE:
      return "add a node: none is registered";
    case reason::PIN_TO_KNOWN:
      return "pin the VM to a node of the cluster: " + v.node(number_of(fix, 0)) + " is not known";
    case reason::DO_WITHOUT:
      return accept_loss_text(v, fix);
    case reason::FIX: {
      const auto id = number_of(fix, 0);
      return fix_of({fix.because(), id, number_of(fix, 1) != 0, v.node(id), v});
    }
    default:
      return v.sentence_for(fix);
  }
}

}  // namespace

std::uint64_t number_of(const reason& why, int i) noexcept {
  return i < why.n_size() ? why.n(i) : 0;
}

const std::string& name_of(const reason& why, int i) noexcept {
  static const std::string none;
  return i < why.names_size() ? why.names(i) : none;
}

std::string wanted_label(const reason& why) {
  const bool any_value = number_of(why, 0) != 0;
  const auto what = any_value ? name_of(why, 0) : name_of(why, 0) + "=" + name_of(why, 1);
  return (number_of(why, 1) != 0 ? "no label " : "label ") + what;
}

std::string plain_amount(const text_context& v, const reason& why, std::uint64_t n) {
  if (why.code() != reason::LACKS_VCPUS) return size_text(n, v.level);
  return std::to_string(n) + (n == 1 ? " vcpu" : " vcpus");
}

std::string amount(const text_context& v, const reason& why, std::uint64_t n) {
  if (why.code() == reason::LACKS_POOL_SPACE)
    return size_text(n, v.level) + " in pool " + quote(name_of(why, 0));
  const auto* what = why.code() == reason::LACKS_MEMORY ? " memory"
                     : why.code() == reason::LACKS_DISK ? " disk"
                                                        : "";
  return plain_amount(v, why, n) + what;
}

std::string fixes_sentence(const reasons& fixes, std::uint32_t level, const namer& names) {
  const text_context v{level, names};
  std::string out;
  for (const auto& fix : fixes) {
    if (!out.empty()) out += fix.code() == reason::DO_WITHOUT ? ", or " : ", and ";
    out += fix_sentence(v, fix);
  }
  return out;
}

}  // namespace blixard::describe
