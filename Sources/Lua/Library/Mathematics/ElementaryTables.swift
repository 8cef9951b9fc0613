/// Constants of the elementary functions: each number as the nearest double, followed by the rounding error.
enum ElementaryTables {
    /// 2^(i/32).
    static let powersOfTwo: InlineArray<64, Double> = [
        0x1p0, 0x0p0, 0x1.059b0d3158574p0, 0x1.d73e2a475b465p-55, 0x1.0b5586cf9890fp0, 0x1.8a62e4adc610bp-54,
        0x1.11301d0125b51p0, -0x1.6c51039449b3ap-54, 0x1.172b83c7d517bp0, -0x1.19041b9d78a76p-55, 0x1.1d4873168b9aap0,
        0x1.e016e00a2643cp-54, 0x1.2387a6e756238p0, 0x1.9b07eb6c70573p-54, 0x1.29e9df51fdee1p0, 0x1.612e8afad1255p-55,
        0x1.306fe0a31b715p0, 0x1.6f46ad23182e4p-55, 0x1.371a7373aa9cbp0, -0x1.63aeabf42eae2p-54, 0x1.3dea64c123422p0,
        0x1.ada0911f09ebcp-55, 0x1.44e086061892dp0, 0x1.89b7a04ef80dp-59, 0x1.4bfdad5362a27p0, 0x1.d4397afec42e2p-56,
        0x1.5342b569d4f82p0, -0x1.07abe1db13cadp-55, 0x1.5ab07dd485429p0, 0x1.6324c054647adp-54, 0x1.6247eb03a5585p0,
        -0x1.383c17e40b497p-54, 0x1.6a09e667f3bcdp0, -0x1.bdd3413b26456p-54, 0x1.71f75e8ec5f74p0, -0x1.16e4786887a99p-55,
        0x1.7a11473eb0187p0, -0x1.41577ee04992fp-55, 0x1.82589994cce13p0, -0x1.d4c1dd41532d8p-54, 0x1.8ace5422aa0dbp0,
        0x1.6e9f156864b27p-54, 0x1.93737b0cdc5e5p0, -0x1.75fc781b57ebcp-57, 0x1.9c49182a3f09p0, 0x1.c7c46b071f2bep-56,
        0x1.a5503b23e255dp0, -0x1.d2f6edb8d41e1p-54, 0x1.ae89f995ad3adp0, 0x1.7a1cd345dcc81p-54, 0x1.b7f76f2fb5e47p0,
        -0x1.5584f7e54ac3bp-56, 0x1.c199bdd85529cp0, 0x1.11065895048ddp-55, 0x1.cb720dcef9069p0, 0x1.503cbd1e949dbp-56,
        0x1.d5818dcfba487p0, 0x1.2ed02d75b3707p-55, 0x1.dfc97337b9b5fp0, -0x1.1a5cd4f184b5cp-54, 0x1.ea4afa2a490dap0,
        -0x1.e9c23179c2893p-54, 0x1.f50765b6e454p0, 0x1.9d3e12dd8a18bp-54,
    ]

    /// Three numbers for each of 64 intervals from 0.6875 to 1.375: an approximate reciprocal of the midpoint with few
    /// significant bits, the negated logarithm of that reciprocal, and the logarithm's rounding error.
    static let logarithms: InlineArray<192, Double> = [
        0x1.728p0, -0x1.7a8c586cdf544p-2, -0x1.f5a893f9fecddp-58, 0x1.6ep0, -0x1.6e08eaa2ba1e4p-2, 0x1.cfb1b39ca3a0fp-56,
        0x1.6ap0, -0x1.62c82f2b9c795p-2, -0x1.7b7af915300e5p-57, 0x1.66p0, -0x1.5767717455a6cp-2, -0x1.526adb283660cp-56,
        0x1.62p0, -0x1.4be5f957778a1p-2, 0x1.259b35b04813dp-57, 0x1.5e8p0, -0x1.41b941cce0beep-2, -0x1.6fec1bc0376f6p-56,
        0x1.5bp0, -0x1.3772662bfd85bp-2, 0x1.b5629d8117de7p-59, 0x1.57p0, -0x1.2b9303ab89d25p-2, 0x1.896b5fd852ad4p-56,
        0x1.538p0, -0x1.211255986160cp-2, 0x1.8745d6af3c50bp-56, 0x1.5p0, -0x1.1675cababa60ep-2, -0x1.ce63eab883717p-61,
        0x1.4c8p0, -0x1.0bbccdb0d24bdp-2, 0x1.a66744640948p-57, 0x1.498p0, -0x1.0274dc16c232fp-2, -0x1.e89cf835c278p-57,
        0x1.46p0, -0x1.ef0adcbdc5936p-3, -0x1.48637950dc20dp-57, 0x1.43p0, -0x1.dc1bca0abec7dp-3, -0x1.834c51998b6fcp-57,
        0x1.3f8p0, -0x1.c5cba543ae425p-3, 0x1.62134bab038d8p-57, 0x1.3c8p0, -0x1.b2797ee46320cp-3, 0x1.1520da0151cf7p-57,
        0x1.398p0, -0x1.9ef83d2769a34p-3, 0x1.6f67f39bff3a5p-58, 0x1.368p0, -0x1.8b46f8223625bp-3, -0x1.f2102dd7c92ecp-58,
        0x1.338p0, -0x1.7764c128f2127p-3, -0x1.240d1e78f44cep-57, 0x1.31p0, -0x1.66acd4272ad51p-3, 0x1.0900e4e1ea8b2p-58,
        0x1.2ep0, -0x1.526e5e3a1b438p-3, 0x1.746ff8a470d3ap-57, 0x1.2b8p0, -0x1.41682bf727bcp-3, 0x1.1c207e127261bp-59,
        0x1.288p0, -0x1.2cca0f5f5f251p-3, 0x1.e3235fe23f016p-57, 0x1.26p0, -0x1.1b72ad52f67ap-3, -0x1.483023472cd74p-58,
        0x1.238p0, -0x1.09f561ee719c3p-3, -0x1.f51d505cb0b76p-58, 0x1.208p0, -0x1.e98b549671467p-4, -0x1.d227143a5a998p-58,
        0x1.1ep0, -0x1.c5e548f5bc743p-4, -0x1.5d617ef8161b1p-60, 0x1.1b8p0, -0x1.a1ef1d8061cd4p-4, -0x1.76df97bcb177fp-60,
        0x1.198p0, -0x1.84ef898e8282ap-4, -0x1.96dcb441b9227p-59, 0x1.17p0, -0x1.60658a93750c4p-4, 0x1.388458ec21b6ap-58,
        0x1.148p0, -0x1.3b87598b1b6eep-4, 0x1.594aca31297a3p-61, 0x1.12p0, -0x1.16536eea37ae1p-4, 0x1.79da3e8c22cdap-60,
        0x1.1p0, -0x1.f0a30c01162a6p-5, -0x1.85f325c5bbacdp-59, 0x1.0d8p0, -0x1.a4fe9ffa3d235p-5, 0x1.28100a49366b4p-62,
        0x1.0b8p0, -0x1.67f94f094bd98p-5, -0x1.f3e7e4ed6b2d6p-60, 0x1.098p0, -0x1.2a7ec2214e873p-5, -0x1.8856e9c01e6ddp-61,
        0x1.07p0, -0x1.b9fc027af9198p-6, 0x1.0ae69229dc868p-64, 0x1.05p0, -0x1.3cea44346a575p-6, 0x1.0cb5a902b3a1cp-62,
        0x1.03p0, -0x1.7dc475f810a77p-7, 0x1.16d7687d3df21p-62, 0x1p0, 0x0p0, 0x0p0, 0x1p0, 0x0p0, 0x0p0, 0x1.f4p-1,
        0x1.8492528c8cabfp-6, -0x1.d192d0619fa67p-60, 0x1.edp-1, 0x1.35c8bfaa1306bp-5, -0x1.50830a65543a4p-63, 0x1.e5p-1,
        0x1.bbcebfc68f42p-5, 0x1.e5cf3a0f56f72p-60, 0x1.dep-1, 0x1.1973bd1465567p-4, -0x1.7558367a6acf6p-59, 0x1.d7p-1,
        0x1.55e10050e0384p-4, -0x1.45f9d61c68c1bp-58, 0x1.d1p-1, 0x1.8a6477a91dc29p-4, -0x1.fa83214904842p-59, 0x1.cap-1,
        0x1.c885801bc4b23p-4, 0x1.a38cb559a6706p-58, 0x1.c4p-1, 0x1.fe89139dbd566p-4, -0x1.ac9f4215f9393p-58, 0x1.bep-1,
        0x1.1aa2b7e23f72ap-3, -0x1.c6ef1d9b2ef7ep-59, 0x1.b8p-1, 0x1.365fcb0159016p-3, 0x1.7d411a5b944adp-58, 0x1.b2p-1,
        0x1.527e5e4a1b58dp-3, -0x1.71a9682395bfdp-61, 0x1.acp-1, 0x1.6f0128b756abcp-3, -0x1.8de59c21e166cp-57, 0x1.a7p-1,
        0x1.871213750e994p-3, 0x1.d685f35eea2ap-57, 0x1.a1p-1, 0x1.a454082e6ab05p-3, 0x1.df207dc5c34c6p-58, 0x1.9cp-1,
        0x1.bd087383bd8adp-3, 0x1.dd355f6a516d7p-60, 0x1.97p-1, 0x1.d60a17f903515p-3, -0x1.c0df841a71b7ap-57, 0x1.92p-1,
        0x1.ef5ade4dcffe6p-3, -0x1.08ab2ddc708ap-58, 0x1.8dp-1, 0x1.047e60cde83b8p-2, -0x1.0779634061cbcp-56, 0x1.88p-1,
        0x1.1178e8227e47cp-2, -0x1.0e63a5f01c691p-57, 0x1.84p-1, 0x1.1bf99635a6b95p-2, -0x1.12aeb84249223p-57, 0x1.7fp-1,
        0x1.2941afb186b7cp-2, -0x1.856e61c51574p-57, 0x1.7bp-1, 0x1.3401e12aecba1p-2, -0x1.cd55b8a4746cp-58, 0x1.76p-1,
        0x1.419b423d5e8c7p-2, 0x1.0dbb243827392p-57,
    ]

    /// The arc tangent of i/16.
    static let arcTangents: InlineArray<34, Double> = [
        0x0p0, 0x0p0, 0x1.ff55bb72cfdeap-5, -0x1.c934d86d23f1dp-60, 0x1.fd5ba9aac2f6ep-4, -0x1.cd37686760c17p-59,
        0x1.7b97b4bce5b02p-3, 0x1.347b0b4f881cap-58, 0x1.f5b75f92c80ddp-3, 0x1.8ab6e3cf7afbdp-57, 0x1.362773707ebccp-2,
        -0x1.963a544b672d8p-57, 0x1.6f61941e4def1p-2, -0x1.c63aae6f6e918p-56, 0x1.a64eec3cc23fdp-2, -0x1.24dec1b50b7ffp-56,
        0x1.dac670561bb4fp-2, 0x1.a2b7f222f65e2p-56, 0x1.0657e94db30dp-1, -0x1.d5b495f6349e6p-56, 0x1.1e00babdefeb4p-1,
        -0x1.928df287a668fp-58, 0x1.345f01cce37bbp-1, 0x1.1021137c71102p-55, 0x1.4978fa3269ee1p-1, 0x1.2419a87f2a458p-56,
        0x1.5d58987169b18p-1, 0x1.0028e4bc5e7cap-57, 0x1.700a7c5784634p-1, -0x1.8c34d25aadef6p-56, 0x1.819d0b7158a4dp-1,
        -0x1.bf76229d3b917p-56, 0x1.921fb54442d18p-1, 0x1.1a62633145c07p-55,
    ]

    /// The fractional bits of 2/pi, preceded by one word of zeros.
    static let twoByPi: InlineArray<22, UInt64> = [
        0x0000000000000000, 0xA2F9836E4E441529, 0xFC2757D1F534DDC0, 0xDB6295993C439041, 0xFE5163ABDEBBC561, 0xB7246E3A424DD2E0,
        0x06492EEA09D1921C, 0xFE1DEB1CB129A73E, 0xE88235F52EBB4484, 0xE99C7026B45F7E41, 0x3991D639835339F4, 0x9C845F8BBDF9283B,
        0x1FF897FFDE05980F, 0xEF2F118B5A0A6D1F, 0x6D367ECF27CB09B7, 0x4F463F669E5FEA2D, 0x7527BAC7EBE5F17B, 0x3D0739F78A5292EA,
        0x6BFB5FB11F8D5D08, 0x56033046FC7B6BAB, 0xF0CFBC209AF4361D, 0xA9E391615EE61B08,
    ]
}
