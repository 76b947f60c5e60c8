//! An invoice has the same keys alone, beside another rule, and in an envelope.
#![no_main]

use libfuzzer_sys::fuzz_target;
use nsquorum_fuzz_parsers::{bounded, write_seeds};
use nsquorum_keys::{KeyError, KeyRule, extract};

fuzz_target!(
    init: write_seeds(SEEDS),
    |body: &[u8]| {
        let rules = ["einvoice", "einvoice:buyer", "xml:/*"].map(|rule| rule.parse::<KeyRule>().expect("valid"));
        let together = || extract(rules.each_ref().map(Some), body);
        let found = bounded(64 * body.len() + 65_536, together);
        let enveloped = [b"<StandardBusinessDocument>", body, b"</StandardBusinessDocument>"].concat();
        let is_bare = body.starts_with(b"<Invoice>") || body.starts_with(b"<CrossIndustryInvoice>");
        for (rule, found) in rules[..2].iter().zip(found.into_iter().flatten()) {
            let key = found.key.map_err(|why| why.error);
            assert_eq!(rule.key_of(body), key);
            if is_bare && key.is_ok() {
                assert!([key, Err(KeyError::TooDeep)].contains(&rule.key_of(&enveloped)));
            }
        }
    }
);

const SEEDS: [&str; 2] = [
    "<Invoice><ID>1</ID><IssueDate>2026</IssueDate><InvoiceTypeCode>380</InvoiceTypeCode><AccountingSupplierParty>
     <Party><PartyTaxScheme><CompanyID>DE-1</CompanyID><TaxScheme><ID>VAT</ID></TaxScheme></PartyTaxScheme></Party>
     </AccountingSupplierParty><AccountingCustomerParty><Party><EndpointID schemeID='EM'>ü&amp;</EndpointID></Party>
     </AccountingCustomerParty></Invoice>",
    "<CrossIndustryInvoice><ExchangedDocument><ID>1</ID><TypeCode>380</TypeCode><IssueDateTime>
     <DateTimeString>2026</DateTimeString></IssueDateTime></ExchangedDocument><SupplyChainTradeTransaction>
     <ApplicableHeaderTradeAgreement><SellerTradeParty><ID>2</ID><GlobalID schemeID='0088'>1</GlobalID>
     </SellerTradeParty><BuyerTradeParty><Name>n</Name></BuyerTradeParty></ApplicableHeaderTradeAgreement>
     </SupplyChainTradeTransaction></CrossIndustryInvoice>",
];
