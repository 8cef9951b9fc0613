import Base
import Testing

@testable import Search
@testable import TestSupport

@Suite struct TextTests {
    /// The stems are those of Snowball 2.2.
    @Test func stems() {
        let pairs = """
            caresses>caress ties>tie cries>cri gaps>gap this>this kiwis>kiwi skies>sky news>news inning>inning
            proceeds>proceed agreed>agre feed>feed hopping>hop hoped>hope luxuriated>luxuri sing>sing falling>fall
            crying>cri says>say enjoying>enjoy youth>youth happy>happi generously>generous communities>communiti
            arsenal>arsenal relational>relat conditional>condit organization>organ hopefulness>hope analogies>analog
            pedagogy>pedagogi quickly>quick jolly>jolli sensibility>sensibl formative>format decorative>decor
            electrical>electr goodness>good adjustment>adjust replacement>replac adoption>adopt opinion>opinion
            controlled>control rate>rate cease>ceas abed>abe being>be owed>owe exceedingly>exceed
            """
        for pair in pairs.split(whereSeparator: \.isWhitespace).map({ $0.split(separator: ">") }) {
            expectEqual(Stemmer.stem(bytes(pair[0])).shown, String(pair[1]))
        }
    }

    @Test func caseFolding() {
        expectEqual(bytes("AZ@[ÄĀāĲΣςЖЁẞＡ𐐀中").withView(CaseFolding.folded), bytes("az@[äāāĳσσжёßａ𐐨中"))
        let malformed: [UInt8] = [0xC3, 0x41, 0xC1, 0x81, 0xED, 0xA0, 0x80, 0xF7, 0xBF, 0xBF, 0xBF, 0xE2]
        expectEqual(malformed.withView(CaseFolding.folded), malformed.map(lowercased))
    }

    @Test func wordsEndAtPunctuation() {
        var found: [String] = []
        bytes("A_b,c\td\\-e f\ng\\\\ é!").withView { Words.forEach(in: $0) { found.append($0.array.shown) } }
        expectEqual(found, ["a_b", "c", "d-e", "fg\\", "é"])
    }

    @Test func distancesHaveTwelveDigits() {
        let numbers: [Double] = [
            Double(Float(24.21)), -0x1p-23, 0.00012, 1200, 0.9999999999996, 1e12, 123_456_789_012.4, .infinity,
        ]
        expectEqual(
            numbers.map { ContentLoader.text(ofDistance: $0).shown },
            ["24.2099990845", "-1.19209289551e-07", "0.00012", "1200", "1", "1e+12", "123456789012", "inf"])
    }
}
