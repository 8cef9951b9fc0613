import Base
import RESP

/// A position in degrees.
package struct GeoPoint {
    package let longitude: Double
    package let latitude: Double

    /// Nil outside the range of GEOADD.
    init?(longitude: Double, latitude: Double) {
        guard longitude.magnitude <= 180, latitude.magnitude <= 85.05112878 else { return nil }
        self.longitude = longitude
        self.latitude = latitude
    }

    /// The longitude and the latitude, with a comma or a space between them.
    init?(text: ByteView) {
        var position: Int = 0
        func nextPart() -> ByteView {
            func isSeparator(_ byte: UInt8) -> Bool { byte == 0x20 || byte == UInt8(ascii: ",") }
            while position < text.count && isSeparator(text[position]) { position += 1 }
            let start: Int = position
            while position < text.count && !isSeparator(text[position]) { position += 1 }
            return text.slice(start, position - start)
        }
        guard let longitude = parseDouble(nextPart()), let latitude = parseDouble(nextPart()), nextPart().isEmpty
        else { return nil }
        self.init(longitude: longitude, latitude: latitude)
    }

    init?(_ reader: inout ByteReader) {
        guard let longitude = reader.double(), let latitude = reader.double() else { return nil }
        self.longitude = longitude
        self.latitude = latitude
    }
}

/// The functions that other modules already have in a form that gives the same bits on every platform.
package struct SearchMathematics: Sendable {
    let logarithm: @Sendable (Double) -> Double
    /// In metres.
    let distance: @Sendable (GeoPoint, GeoPoint) -> Double

    package init(logarithm: @escaping @Sendable (Double) -> Double, distance: @escaping @Sendable (GeoPoint, GeoPoint) -> Double)
    {
        self.logarithm = logarithm
        self.distance = distance
    }
}
