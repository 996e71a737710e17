#include "runtime/describe/data_safety.hpp"

#include <cstdint>

#include "runtime/describe/text.hpp"

namespace blixard::describe {
namespace {

std::string blocks_text(std::uint64_t n) {
  return std::to_string(n) + (n == 1 ? " block" : " blocks") + " of 64 KiB";
}

std::string differs_text(const voice& v, const reason& why) {
  const auto from = v.node(number_of(why, 1));
  return "the copy on " + v.node(number_of(why, 0)) + " differs from that on " + from + " in " +
         (number_of(why, 3) != 0 ? "at least " : "") + blocks_text(number_of(why, 2)) +
         (number_of(why, 4) != 0 ? "; it is overwritten there with the data of " + from
                                 : "; nothing was overwritten");
}

std::string without_text(const reason& why) {
  std::string out;
  for (const auto& flag : why.names()) out += (out.empty() ? "" : ", ") + flag;
  return "it is back without what it had from " + out + ": see `help vm set`";
}

}  // namespace

std::string of_keeping(const voice& v, const reason& why) {
  const auto first = number_of(why, 0);
  switch (why.code()) {
    case reason::TOLD_TO_VERIFY:
      return "told to compare the copies of its disk" +
             (first == 0 ? "" : ", and to repair them with the data of " + v.node(first));
    case reason::VERIFY_DUE:
      return "the regular comparison of the copies of its disk begins";
    case reason::VERIFY_ABORTED:
      return "the comparison of the copies of its disk ended without a result";
    case reason::COPIES_EQUAL:
      return "the copies on " + node_names(why.n(), v.names) + " are equal";
    case reason::COPY_DIFFERS:
      return differs_text(v, why);
    case reason::COPY_UNREADABLE:
      return v.node(first) + " cannot read parts of its copy: " + blocks_text(number_of(why, 1)) +
             " could not be compared" + (number_of(why, 2) != 0 ? "; they are written anew" : "");
    case reason::UNDELETED:
      return "taken back from the trash" +
             (why.names().empty() ? "" : ", where it was called " + quote(why.names(0)));
    case reason::BACK_WITHOUT:
      return without_text(why);
    case reason::BACK_WITHOUT_DISK:
      return "it is back without disk " + quote(name_of(why, 0));
    case reason::BACK_UNSEEN:
      return "its disk was on " + node_names(why.n(), v.names) +
             ", and has not been found there; it does not start without it";
    case reason::TRASH_DELETED:
      return "deleted from the trash";
    case reason::TRASH_EXPIRED:
      return "deleted from the trash: its time there is over";
    case reason::TRASH_MADE_ROOM:
      return "deleted from the trash: " +
             (first == 0 ? "the trash was full" : v.node(first) + " needed the room");
    default:
      return {};
  }
}

}  // namespace blixard::describe
