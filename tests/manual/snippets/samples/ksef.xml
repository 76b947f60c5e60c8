<?xml version="1.0" encoding="UTF-8"?>
<Faktura>
  <Podmiot1><DaneIdentyfikacyjne><NIP>1111111111</NIP></DaneIdentyfikacyjne></Podmiot1>
  <Podmiot2><DaneIdentyfikacyjne><NIP>2222222222</NIP></DaneIdentyfikacyjne></Podmiot2>
  <Fa>
    <P_1>2026-12-01</P_1>
    <P_2>FV/2026/17</P_2>
    <RodzajFaktury>VAT</RodzajFaktury>
  </Fa>
</Faktura>
