//! A minimal eBPF assembler that resolves labels to jump offsets.

use super::instruction::{Condition, Helper, Instruction, Register};

/// A jump target, which may precede or follow the jumps to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Label(usize);

/// A program under construction.
#[derive(Debug, Default)]
pub(crate) struct Assembler {
    instructions: Vec<Instruction>,
    /// The slot of each label, once it is bound.
    labels: Vec<Option<usize>>,
    /// The index and target of each jump instruction.
    jumps: Vec<(usize, Label)>,
    slots: usize,
}

impl Assembler {
    /// Creates an unbound label.
    pub(crate) fn new_label(&mut self) -> Label {
        self.labels.push(None);
        Label(self.labels.len() - 1)
    }

    /// Binds `label` to the next instruction.
    pub(crate) fn bind_label(&mut self, label: Label) {
        self.labels[label.0] = Some(self.slots);
    }

    /// Appends an instruction.
    pub(crate) fn push(&mut self, instruction: Instruction) {
        self.slots += instruction.slots();
        self.instructions.push(instruction);
    }

    pub(crate) fn mov_imm(&mut self, to: Register, value: i32) {
        self.push(Instruction::Set { to, value });
    }

    pub(crate) fn mov_reg(&mut self, to: Register, from: Register) {
        self.push(Instruction::Move { to, from });
    }

    pub(crate) fn call(&mut self, helper: Helper) {
        self.push(Instruction::Call(helper));
    }

    pub(crate) fn jump(&mut self, label: Label) {
        self.jumps.push((self.instructions.len(), label));
        self.push(Instruction::Jump { by: 0 });
    }

    pub(crate) fn jump_if(&mut self, register: Register, condition: Condition, value: i32, label: Label) {
        self.jumps.push((self.instructions.len(), label));
        self.push(Instruction::JumpIf { condition, register, value, by: 0 });
    }

    pub(crate) fn jump_if_register(
        &mut self,
        register: Register,
        condition: Condition,
        other: Register,
        label: Label,
    ) {
        self.jumps.push((self.instructions.len(), label));
        self.push(Instruction::JumpIfRegister { condition, register, other, by: 0 });
    }

    /// Resolves the jump offsets and returns the program.
    ///
    /// # Panics
    /// If a label was never bound. The programs are fixed, and the unit tests assemble each of them.
    pub(crate) fn finish(mut self) -> Vec<Instruction> {
        let starts: Vec<usize> = self
            .instructions
            .iter()
            .scan(0, |at, instruction| {
                let start = *at;
                *at += instruction.slots();
                Some(start)
            })
            .collect();
        for (at, label) in self.jumps {
            let target = self.labels[label.0].expect("every label in these fixed programs is bound");
            // The programs have fewer than 200 slots, so the offset fits in an `i16`.
            let distance = target.cast_signed() - (starts[at] + 1).cast_signed();
            let distance = i16::try_from(distance).expect("the programs are short");
            match &mut self.instructions[at] {
                Instruction::Jump { by }
                | Instruction::JumpIf { by, .. }
                | Instruction::JumpIfRegister { by, .. } => *by = distance,
                _ => unreachable!("`jumps` contains only jump instructions"),
            }
        }
        self.instructions
    }
}
