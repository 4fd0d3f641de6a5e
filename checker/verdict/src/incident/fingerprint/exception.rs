//! What identifies an exception or a panic in a log: its class, and where the broker's own code
//! threw it. Packages, line numbers and messages are left out, because releases change them.

use std::fmt;

use checker_base::text::{clip, visible};
use serde::{Deserialize, Serialize};

/// The first frame is often a shared helper, so the second one names the code path.
const FRAMES_MAX: usize = 2;
const NAME_CHARACTERS: usize = 100;
const PANIC: &str = "panic";
/// The beginnings of frames that belong to a language's own libraries.
const RUNTIMES: [&str; 7] = [
    "java.", "javax.", "jdk.", "sun.", "com.sun.", "scala.", "runtime.",
];
/// The beginnings of the classes that a correct broker throws when it meets a fault.
const EFFECTS_OF_FAULTS: [&str; 8] = [
    "org.apache.kafka.common.errors.",
    "org.apache.zookeeper.",
    "java.io.",
    "java.net.",
    "java.nio.channels.",
    "java.nio.file.",
    "java.lang.InterruptedException",
    "java.util.concurrent.TimeoutException",
];

/// An exception or a panic.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Exception {
    /// The class of its root cause without the package, or `panic`.
    pub class: String,
    /// Its first frames in the broker's own code, such as `OffsetIndex.append`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub frames: Vec<String>,
}

impl Exception {
    /// Whether the other has its class, and frames that begin with its own.
    pub fn covers(&self, other: &Self) -> bool {
        self.class == other.class && other.frames.starts_with(&self.frames)
    }
}

/// Such as `IllegalArgumentException@OffsetIndex.append,LogSegment.append`.
impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.frames.is_empty() {
            true => write!(f, "{}", self.class),
            false => write!(f, "{}@{}", self.class, self.frames.join(",")),
        }
    }
}

/// Reads the lines of one log entry, in the layouts of Java, Rust and Go.
#[derive(Clone, Debug, Default)]
pub struct ExceptionReader {
    found: Option<Exception>,
    is_effect_of_fault: bool,
}

impl ExceptionReader {
    /// Takes in the entry's next line.
    pub fn read(&mut self, line: &str) {
        if let Some(frame) = java_frame(line).or_else(|| go_frame(line)) {
            self.add_frame(frame);
        } else if let Some(file) = file_of_rust_panic(line) {
            self.begin(PANIC);
            self.add_frame(file);
        } else if line.starts_with("panic: ") {
            self.begin(PANIC);
        } else if let Some(class) = java_class(line) {
            self.begin(class);
        }
    }

    /// The exception so far.
    pub fn exception(&self) -> Option<&Exception> {
        self.found.as_ref()
    }

    /// Whether it is one of Kafka's error codes, an I/O error or a timeout.
    pub fn is_effect_of_fault(&self) -> bool {
        self.is_effect_of_fault
    }

    /// A later class is the cause of an earlier one.
    fn begin(&mut self, qualified_class: &str) {
        let mut effects = EFFECTS_OF_FAULTS.iter();
        self.is_effect_of_fault = effects.any(|start| qualified_class.starts_with(start));
        let class = qualified_class.rsplit('.').next().unwrap_or_default();
        self.found = Some(Exception {
            class: clip(class, NAME_CHARACTERS),
            frames: Vec::new(),
        });
    }

    fn add_frame(&mut self, qualified: &str) {
        let Some(exception) = &mut self.found else {
            return;
        };
        let is_of_runtime = RUNTIMES.iter().any(|start| qualified.starts_with(start));
        if is_of_runtime || exception.frames.len() >= FRAMES_MAX {
            return;
        }
        let frame = clip(&visible(&class_and_method(qualified)), NAME_CHARACTERS);
        // A lambda has the name of the method that calls it.
        if !exception.frames.contains(&frame) {
            exception.frames.push(frame);
        }
    }
}

/// The last class in a line that begins with one, or that a logger has appended to its message.
fn java_class(line: &str) -> Option<&str> {
    let is_class = |word: &&str| {
        let is_of_name = |character: char| character.is_alphanumeric() || ".$".contains(character);
        let is_throwable = word.ends_with("Exception") || word.ends_with("Error");
        is_throwable && word.contains('.') && word.chars().all(is_of_name)
    };
    let is_suppressed = line.trim_start().starts_with("Suppressed: ");
    let mut words = line.split([' ', ':']).filter(|_| !is_suppressed);
    words.rfind(is_class)
}

/// `kafka.log.Log.append` for `at app//kafka.log.Log.append(Log.scala:17)`.
fn java_frame(line: &str) -> Option<&str> {
    let rest = line.strip_prefix(['\t', ' '])?.trim_start();
    let (place, _) = rest.strip_prefix("at ")?.split_once('(')?;
    place.rsplit('/').next()
}

/// `log.(*Segment).Append` for `example.com/broker/log.(*Segment).Append(0xc000)`.
fn go_frame(line: &str) -> Option<&str> {
    let (function, _) = line.strip_suffix(')')?.rsplit_once('(')?;
    let name = function.rsplit('/').next()?;
    (name.contains('.') && !function.contains([' ', '\t'])).then_some(name)
}

/// `store.rs` for `thread 'main' panicked at src/store.rs:41:9:`.
fn file_of_rust_panic(line: &str) -> Option<&str> {
    let (_, place) = line.split_once("panicked at ")?;
    let (path, _) = place.split_once(':')?;
    path.rsplit('/').next()
}

/// `Log.append` for `kafka.log.Log$.$anonfun$append$2`, since compilers number such names anew.
fn class_and_method(qualified: &str) -> String {
    let is_generated = |part: &&str| {
        ["anonfun", "lambda"].contains(part) || part.bytes().all(|byte| byte.is_ascii_digit())
    };
    let own_name = |name: &str| {
        let written = name.split('$').find(|part| !is_generated(part));
        written.unwrap_or(name).to_owned()
    };
    let mut names = Vec::from_iter(qualified.rsplit('.').take(2).map(own_name));
    names.reverse();
    names.join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(entry: &str) -> ExceptionReader {
        let mut reader = ExceptionReader::default();
        entry.lines().for_each(|line| reader.read(line));
        reader
    }

    fn identity(entry: &str) -> Option<String> {
        read(entry).exception().map(Exception::to_string)
    }

    #[test]
    fn the_root_cause_counts_with_its_frames_outside_the_runtime() {
        let entry = "ERROR The append failed (kafka.server.ReplicaManager)\n\
            org.apache.kafka.common.KafkaException: wrapped\n\
            \tat kafka.server.Handler.run(Handler.scala:3)\n\
            Caused by: java.lang.IllegalStateException: offset 17\n\
            \tat java.base/java.util.Optional.orElseThrow(Optional.java:403)\n\
            \tat kafka.log.Log$.$anonfun$append$2(Log.scala:17)\n\
            \tat scala.Option.foreach(Option.scala:437)\n\
            \tat kafka.log.Log.append(Log.scala:15) ~[kafka.jar:?]\n\
            \tat org.apache.kafka.storage.Segment.lambda$roll$0(Segment.java:9)\n\
            \tat kafka.server.Handler.run(Handler.scala:3)";
        let expected = "IllegalStateException@Log.append,Segment.roll";
        assert_eq!(identity(entry).as_deref(), Some(expected));
        let of_other_release = entry.replace("17", "99").replace("kafka.log.", "storage.");
        assert_eq!(identity(&of_other_release).as_deref(), Some(expected));
        assert!(!read(entry).is_effect_of_fault());
    }

    #[test]
    fn panics_of_rust_and_go_have_their_places() {
        let of_rust = "thread 'log' panicked at src/log/store.rs:41:9:\nindex out of bounds";
        assert_eq!(identity(of_rust).as_deref(), Some("panic@store.rs"));
        let of_go = "panic: nil map\n\ngoroutine 1 [running]:\nruntime.gopanic(0x1)\n\
            example.com/broker/log.(*Segment).Append(0xc000)\n\t/src/log/segment.go:12 +0x1d";
        assert_eq!(identity(of_go).as_deref(), Some("panic@(*Segment).Append"));
    }

    #[test]
    fn an_error_code_is_the_effect_of_a_fault_and_a_plain_line_has_no_exception() {
        let refusal = "org.apache.kafka.common.errors.NotEnoughReplicasException: The ISR is 1";
        assert!(read(refusal).is_effect_of_fault());
        assert_eq!(identity("ERROR Error for partition t-0 (kafka.Log)"), None);
    }
}
