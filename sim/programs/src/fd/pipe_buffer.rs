//! The data in a pipe. Its capacity counts pages, which writes may leave partly empty. Source:
//! `pipe_write` in fs/pipe.c.

use std::collections::VecDeque;

const PAGE_BYTES: usize = crate::abi::PAGE_BYTES as usize;

#[derive(Default)]
pub(super) struct PipeBuffer {
    pages: VecDeque<Vec<u8>>,
    /// How much of the first page has been read.
    read_bytes: usize,
}

impl PipeBuffer {
    pub fn len(&self) -> usize {
        self.pages.iter().map(Vec::len).sum::<usize>() - self.read_bytes
    }

    /// The size of the pages in use.
    pub fn occupied_bytes(&self) -> usize {
        self.pages.len() * PAGE_BYTES
    }

    /// How much of a write of `len` bytes joins the last page: all that does not fill a page, or nothing.
    pub fn merged_len(&self, len: usize) -> usize {
        let rest = len % PAGE_BYTES;
        if self.pages.back().is_some_and(|last| last.len() + rest <= PAGE_BYTES) { rest } else { 0 }
    }

    pub fn push_back(&mut self, data: &[u8]) {
        let (merged, rest) = data.split_at(self.merged_len(data.len()));
        if let Some(last) = self.pages.back_mut() {
            last.extend_from_slice(merged);
        }
        self.pages.extend(rest.chunks(PAGE_BYTES).map(Vec::from));
    }

    pub fn push_front(&mut self, data: &[u8]) {
        if let Some(first) = self.pages.front_mut() {
            first.drain(..std::mem::take(&mut self.read_bytes));
        }
        data.rchunks(PAGE_BYTES).for_each(|page| self.pages.push_front(page.into()));
    }

    /// Copies up to `limit` bytes from the front.
    pub fn peek(&self, limit: usize) -> Vec<u8> {
        let mut data = Vec::with_capacity(limit.min(self.len()));
        let mut skipped = self.read_bytes;
        for page in &self.pages {
            let unread = &page[std::mem::take(&mut skipped)..];
            data.extend_from_slice(&unread[..unread.len().min(limit - data.len())]);
        }
        data
    }

    pub fn consume(&mut self, len: usize) {
        self.read_bytes += len;
        while let Some(page) = self.pages.pop_front_if(|page| page.len() <= self.read_bytes) {
            self.read_bytes -= page.len();
        }
    }
}
