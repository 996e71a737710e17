// With a sanitizer a test takes ten times as long, and a search through seeds or bits runs through
// the same code again and again. The build without one searches all.
#pragma once

#ifdef __has_feature  // clang
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define BLIXARD_SANITIZED
#endif
#endif

namespace blixard {

#if defined(BLIXARD_SANITIZED) || defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
inline constexpr bool is_sanitized = true;
#else
inline constexpr bool is_sanitized = false;
#endif

}  // namespace blixard
