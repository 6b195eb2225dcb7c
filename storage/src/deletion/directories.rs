//! Removes the directories of whole logs.
