//! The subset of the eBPF instruction set that the gate's programs use.
//!
//! Each instruction is encoded as one 8-byte slot (two for a map descriptor), and is displayed in disassembler syntax.
//! The unit tests of the programs compare these listings.

use std::fmt;

/// An eBPF register. R0 holds the return value, R1 to R5 hold arguments and are clobbered by calls, R6 to R9 are
/// callee-saved, and R10 is the read-only frame pointer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Register(pub(crate) u8);

/// The return value of a helper call, and the verdict on exit.
pub(crate) const R0: Register = Register(0);
/// The first argument. Points to the packet's `struct __sk_buff` on entry.
pub(crate) const R1: Register = Register(1);
/// The second argument.
pub(crate) const R2: Register = Register(2);
/// The third argument.
pub(crate) const R3: Register = Register(3);
/// The fourth argument.
pub(crate) const R4: Register = Register(4);
/// Callee-saved.
pub(crate) const R6: Register = Register(6);
/// Callee-saved.
pub(crate) const R7: Register = Register(7);
/// Callee-saved.
pub(crate) const R8: Register = Register(8);
/// Callee-saved.
pub(crate) const R9: Register = Register(9);
/// The frame pointer, R10. Stack variables have negative offsets from it.
pub(crate) const FRAME_POINTER: Register = Register(10);

/// The size of a memory access, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Width {
    One,
    Two,
    Four,
    Eight,
}

/// A kernel helper function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Helper {
    /// `bpf_map_lookup_elem(map, key)`: returns a pointer to the value, or null.
    MapLookupElem,
    /// `bpf_skb_load_bytes(skb, offset, to, len)`: returns 0, or an error if the range exceeds the packet.
    SkbLoadBytes,
    /// `bpf_ktime_get_boot_ns()`: returns `CLOCK_BOOTTIME` in nanoseconds.
    KtimeGetBootNs,
}

/// The condition of a jump (`BPF_JEQ`, `BPF_JNE`, `BPF_JGE`). Comparisons are unsigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Equal,
    NotEqual,
    GreaterOrEqual,
}

/// One instruction. Jump offsets are relative to the next instruction, in 8-byte slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Instruction {
    /// `to = from`
    Move { to: Register, from: Register },
    /// `to = value`
    Set { to: Register, value: i32 },
    /// `to += value`
    Add { to: Register, value: i32 },
    /// `to = ntohs(to)`
    FromNetwork16 { to: Register },
    /// `to = *(base + offset)`
    Load { width: Width, to: Register, base: Register, offset: i16 },
    /// `*(base + offset) = value`
    Store { width: Width, base: Register, offset: i16, value: i32 },
    /// Loads the address of the map with this file descriptor into `to`. Occupies two slots.
    Map { to: Register, descriptor: i32 },
    /// Calls a kernel helper.
    Call(Helper),
    /// Jumps unconditionally.
    Jump { by: i16 },
    /// Jumps if the comparison of a register with an immediate value is true.
    JumpIf { condition: Condition, register: Register, value: i32, by: i16 },
    /// Jumps if the comparison of two registers is true.
    JumpIfRegister { condition: Condition, register: Register, other: Register, by: i16 },
    /// Returns the verdict in R0.
    Exit,
}

use Instruction as I;

impl Width {
    fn code(self) -> u8 {
        match self {
            Self::Four => 0x00,
            Self::Two => 0x08,
            Self::One => 0x10,
            Self::Eight => 0x18,
        }
    }
}

impl Helper {
    fn id(self) -> i32 {
        match self {
            Self::MapLookupElem => 1,
            Self::SkbLoadBytes => 26,
            Self::KtimeGetBootNs => 125,
        }
    }
}

impl Condition {
    fn code(self) -> u8 {
        match self {
            Self::Equal => 0x10,
            Self::GreaterOrEqual => 0x30,
            Self::NotEqual => 0x50,
        }
    }
}

/// Encodes a `struct bpf_insn` (opcode, registers, offset, immediate) in native byte order.
fn encode_slot(opcode: u8, to: u8, from: u8, offset: i16, value: i32) -> [u8; 8] {
    let registers = if cfg!(target_endian = "little") { to | (from << 4) } else { (to << 4) | from };
    let ([o1, o2], [v1, v2, v3, v4]) = (offset.to_ne_bytes(), value.to_ne_bytes());
    [opcode, registers, o1, o2, v1, v2, v3, v4]
}

impl Instruction {
    /// The number of 8-byte slots that the instruction occupies.
    pub(crate) fn slots(self) -> usize {
        if matches!(self, I::Map { .. }) { 2 } else { 1 }
    }

    /// Appends the encoded instruction to `into`.
    pub(crate) fn encode(self, into: &mut Vec<u8>) {
        into.extend(match self {
            I::Move { to, from } => encode_slot(0xbf, to.0, from.0, 0, 0),
            I::Set { to, value } => encode_slot(0xb7, to.0, 0, 0, value),
            I::Add { to, value } => encode_slot(0x07, to.0, 0, 0, value),
            I::FromNetwork16 { to } => encode_slot(0xdc, to.0, 0, 0, 16),
            I::Load { width, to, base, offset } => encode_slot(0x61 | width.code(), to.0, base.0, offset, 0),
            I::Store { width, base, offset, value } => {
                encode_slot(0x62 | width.code(), base.0, 0, offset, value)
            }
            // Source register 1 is BPF_PSEUDO_MAP_FD: the immediate is a map file descriptor.
            I::Map { to, descriptor } => encode_slot(0x18, to.0, 1, 0, descriptor),
            I::Call(helper) => encode_slot(0x85, 0, 0, 0, helper.id()),
            I::Jump { by } => encode_slot(0x05, 0, 0, by, 0),
            I::JumpIf { condition, register, value, by } => {
                encode_slot(0x05 | condition.code(), register.0, 0, by, value)
            }
            I::JumpIfRegister { condition, register, other, by } => {
                encode_slot(0x0d | condition.code(), register.0, other.0, by, 0)
            }
            I::Exit => encode_slot(0x95, 0, 0, 0, 0),
        });
        if let I::Map { .. } = self {
            into.extend([0; 8]);
        }
    }
}

impl fmt::Display for Register {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}", self.0)
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::GreaterOrEqual => ">=",
        })
    }
}

impl fmt::Display for Width {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::One => "u8",
            Self::Two => "u16",
            Self::Four => "u32",
            Self::Eight => "u64",
        })
    }
}

impl fmt::Display for Instruction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            I::Move { to, from } => write!(f, "{to} = {from}"),
            I::Set { to, value } => write!(f, "{to} = {value}"),
            I::Add { to, value } => write!(f, "{to} += {value}"),
            I::FromNetwork16 { to } => write!(f, "{to} = be16 {to}"),
            I::Load { width, to, base, offset } => write!(f, "{to} = *({width} *)({base} {offset:+})"),
            I::Store { width, base, offset, value } => {
                write!(f, "*({width} *)({base} {offset:+}) = {value}")
            }
            I::Map { to, .. } => write!(f, "{to} = map"),
            I::Call(Helper::MapLookupElem) => f.write_str("call map_lookup_elem"),
            I::Call(Helper::SkbLoadBytes) => f.write_str("call skb_load_bytes"),
            I::Call(Helper::KtimeGetBootNs) => f.write_str("call ktime_get_boot_ns"),
            I::Jump { by } => write!(f, "goto {by:+}"),
            I::JumpIf { condition, register, value, by } => {
                write!(f, "if {register} {condition} {value} goto {by:+}")
            }
            I::JumpIfRegister { condition, register, other, by } => {
                write!(f, "if {register} {condition} {other} goto {by:+}")
            }
            I::Exit => f.write_str("exit"),
        }
    }
}

#[cfg(test)]
#[cfg(target_endian = "little")]
mod tests {
    use super::*;

    /// The expected bytes are those that clang emits and the kernel documentation specifies.
    #[test]
    fn encoding_matches_kernel_documentation() {
        let known: [(Instruction, [u8; 8]); 11] = [
            (I::Move { to: R6, from: R1 }, [0xbf, 0x16, 0, 0, 0, 0, 0, 0]),
            (I::Set { to: R0, value: -1 }, [0xb7, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]),
            (I::Add { to: R2, value: -4 }, [0x07, 2, 0, 0, 0xfc, 0xff, 0xff, 0xff]),
            (I::FromNetwork16 { to: R7 }, [0xdc, 7, 0, 0, 16, 0, 0, 0]),
            (I::Load { width: Width::Eight, to: R9, base: R0, offset: 0 }, [0x79, 0x09, 0, 0, 0, 0, 0, 0]),
            (
                I::Store { width: Width::Four, base: FRAME_POINTER, offset: -4, value: 0 },
                [0x62, 10, 0xfc, 0xff, 0, 0, 0, 0],
            ),
            (I::Call(Helper::KtimeGetBootNs), [0x85, 0, 0, 0, 125, 0, 0, 0]),
            (I::Jump { by: -2 }, [0x05, 0, 0xfe, 0xff, 0, 0, 0, 0]),
            (
                I::JumpIf { condition: Condition::Equal, register: R0, value: 0, by: 4 },
                [0x15, 0, 4, 0, 0, 0, 0, 0],
            ),
            (
                I::JumpIfRegister { condition: Condition::GreaterOrEqual, register: R0, other: R9, by: 2 },
                [0x3d, 0x90, 2, 0, 0, 0, 0, 0],
            ),
            (I::Exit, [0x95, 0, 0, 0, 0, 0, 0, 0]),
        ];
        for (instruction, bytes) in known {
            let mut encoded = Vec::new();
            instruction.encode(&mut encoded);
            assert_eq!(encoded, bytes, "{instruction}");
        }
        let mut map = Vec::new();
        I::Map { to: R1, descriptor: 5 }.encode(&mut map);
        assert_eq!(map, [0x18, 0x11, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    }
}
