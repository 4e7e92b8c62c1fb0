// OutsideTests: operations on untrusted bytes and numbers never trap.

import Testing

@testable import Proxy

@Suite("Bytes and numbers from outside") struct OutsideTests {
    @Test("out-of-range reads return zero, nil or an empty slice") func bytes() {
        let bytes: [UInt8] = [7, 8, 9]
        let span = bytes.span
        #expect([-1, 0, 2, 3, .min, .max].map { span[$0] } == [0, 7, 9, 0, 0, 0])
        #expect(bytes.dropFirst().byte(0) == 8 && bytes.byte(3) == nil && bytes.byte(-1) == nil)
        #expect(bytes.part(1, count: .max) == [8, 9] && bytes.part(4, count: 1).isEmpty)
        #expect(bytes.part(-2, count: 1) == [7] && bytes.part(0, count: -1).isEmpty)
    }

    @Test("arithmetic saturates on overflow") func numbers() {
        let sums = [Int8.max +| 1, .min +| -1, 2 +| 3, .min -| 1, .max -| -1, 3 -| 4]
        #expect(sums == [.max, .min, 5, .min, .max, -1])
        let products = [Int8.max *| 2, .max *| -2, .min *| -1, .min *| 2, 6 *| 7]
        #expect(products == [.max, .min, .max, .min, 42])
        let unsigned = [UInt8(3) -| 4, 250 +| 6, 16 *| 16]
        #expect(unsigned == [0, 255, 255])
    }
}
