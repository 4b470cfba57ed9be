//! The parts of an ELF file that the tracer needs: its segments and its call frame information.

use addr2line::gimli::{
    BaseAddresses, EhFrame, EhFrameHdr, EndianSlice, FrameDescriptionEntry, LittleEndian,
    UnwindSection,
};
use object::{Object, ObjectSection, ObjectSegment};

pub type Reader<'a> = EndianSlice<'a, LittleEndian>;

/// A parsed executable or shared library. Addresses are the file's own, before relocation.
pub struct Elf<'a> {
    pub file: object::File<'a>,
    pub eh_frame: EhFrame<Reader<'a>>,
    eh_frame_hdr: EhFrameHdr<Reader<'a>>,
    pub bases: BaseAddresses,
}

impl<'a> Elf<'a> {
    pub fn parse(bytes: &'a [u8]) -> Option<Elf<'a>> {
        let file = object::File::parse(bytes).ok()?;
        let section = |name: &str| {
            let section = file.section_by_name(name);
            section.map_or((0, &[][..]), |s| (s.address(), s.data().unwrap_or_default()))
        };
        let (frames_address, frames) = section(".eh_frame");
        let (index_address, index) = section(".eh_frame_hdr");
        let bases = BaseAddresses::default()
            .set_eh_frame(frames_address)
            .set_eh_frame_hdr(index_address)
            .set_text(section(".text").0);
        let eh_frame = EhFrame::new(frames, LittleEndian);
        let eh_frame_hdr = EhFrameHdr::new(index, LittleEndian);
        Some(Elf { file, eh_frame, eh_frame_hdr, bases })
    }

    /// The address at which the byte at `offset` in the file is loaded.
    pub fn address_of_offset(&self, offset: u64) -> Option<u64> {
        self.file.segments().find_map(|segment| {
            let (start, len) = segment.file_range();
            (start..start + len).contains(&offset).then(|| segment.address() + (offset - start))
        })
    }

    /// The call frame information of the function that contains `address`.
    pub fn function_at(&self, address: u64) -> Option<FrameDescriptionEntry<Reader<'a>>> {
        let index = self.eh_frame_hdr.parse(&self.bases, 8).ok();
        let find_cie = EhFrame::cie_from_offset;
        match index.as_ref().and_then(|index| index.table()) {
            Some(table) => table.fde_for_address(&self.eh_frame, &self.bases, address, find_cie),
            None => self.eh_frame.fde_for_address(&self.bases, address, find_cie),
        }
        .ok()
    }
}
