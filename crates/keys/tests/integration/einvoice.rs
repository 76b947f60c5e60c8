//! The definition of `einvoice`. Stored keys rest on every expectation here.

use nsquorum_keys::KeyError::{Ambiguous, Missing};

use crate::key;

/// `A/B@0088=x` is `<p:A><p:B schemeID="0088">x</p:B></p:A>`; `|` stands between siblings.
fn tags(short: &str) -> String {
    let one = |short: &str| {
        let (path, text) = short.split_once('=')?;
        Some(
            path.rsplit('/')
                .fold(text.to_owned(), |inner, step| match step.split_once('@') {
                    Some((name, scheme)) => format!(r#"<p:{name} schemeID="{scheme}">{inner}</p:{name}>"#),
                    None => format!("<p:{step}>{inner}</p:{step}>"),
                }),
        )
    };
    short.split('|').filter_map(one).collect()
}

fn ubl(seller: &str, buyer: &str) -> String {
    let head = tags("ID= re-17 |IssueDate=2026-03-01|InvoiceTypeCode=380|OrderReference/ID=no");
    let parties = format!(
        "AccountingSupplierParty/Party={}|AccountingCustomerParty/Party={}",
        tags(seller),
        tags(buyer)
    );
    format!("<Invoice>{head}{}</Invoice>", tags(&parties))
}

fn cii(seller: &str, buyer: &str) -> String {
    let head = tags("ID=re-17|TypeCode=380|IssueDateTime/DateTimeString=20260301");
    let parties = tags(&format!(
        "SellerTradeParty={}|BuyerTradeParty={}",
        tags(seller),
        tags(buyer)
    ));
    let all = format!("ExchangedDocument={head}|SupplyChainTradeTransaction/ApplicableHeaderTradeAgreement={parties}");
    format!("<CrossIndustryInvoice>{}</CrossIndustryInvoice>", tags(&all))
}

fn tax(id: &str, scheme: &str) -> String {
    format!(
        "PartyTaxScheme={}|",
        tags(&format!("CompanyID={id}|TaxScheme/ID={scheme}"))
    )
}

fn enveloped(content: &str) -> String {
    format!("<StandardBusinessDocument><StandardBusinessDocumentHeader/>{content}</StandardBusinessDocument>")
}

#[test]
fn a_party_is_its_best_identifier_in_either_syntax_and_in_an_envelope() {
    let taxes = tax("11/222", "FC") + &tax("de 1.2-3", "vat") + &tax("DE123", "VAT") + &tax("Register", "TAX");
    let (mut in_ubl, mut in_cii) = ("PartyLegalEntity/RegistrationName=x".to_owned(), "Name=x".to_owned());
    for (party, of_ubl, of_cii) in [
        (
            "address:EM:A@B.EXAMPLE",
            "EndpointID@EM=a@b.example|PartyIdentification/ID@SEPA=1",
            "URIUniversalCommunication/URIID@EM=a@b.example",
        ),
        (
            "id:0088:9",
            "PartyIdentification/ID=1|PartyIdentification/ID@0088=9",
            "GlobalID@0088=9|ID=1|ID=",
        ),
        (
            "legal::HRB-1",
            "PartyLegalEntity/CompanyID=hrb -1",
            "SpecifiedLegalOrganization/ID=HRB-1",
        ),
        (
            "vat:DE123",
            &taxes,
            "SpecifiedTaxRegistration/ID@FC=11/222|SpecifiedTaxRegistration/ID@VA=DE123",
        ),
    ] {
        (in_ubl, in_cii) = (format!("{in_ubl}|{of_ubl}"), format!("{of_cii}|{in_cii}"));
        for bodies in [
            [ubl(&in_ubl, ""), ubl("", &in_ubl)],
            [cii(&in_cii, ""), cii("", &in_cii)],
        ] {
            for [selling, buying] in [bodies.each_ref().map(|bare| enveloped(bare)), bodies] {
                assert_eq!(key("einvoice", selling), Ok(format!("{party}\n380\n2026\nre-17")));
                assert_eq!(key("einvoice:buyer", buying).as_deref(), Ok(party));
            }
        }
    }
}

#[test]
fn a_name_stands_only_for_a_buyer() {
    let name = format!("Name=a b{}", "ü".repeat(200));
    let of_ubl = format!("PartyLegalEntity/Registration{name}");
    for body in [cii(&name, &name), ubl(&of_ubl, &of_ubl)] {
        assert_eq!(key("einvoice:buyer", &body), Ok(format!("name:AB{}", "ü".repeat(58))));
        assert_eq!(key("einvoice", body), Err(Missing));
    }
}

#[test]
fn nothing_is_guessed() {
    let good = ubl(&tax("DE1", "VAT"), "");
    for (body, expected) in [
        (
            good.replace("Invoice", "CreditNote").replace("380", "381"),
            Ok("vat:DE1\n381\n2026\nre-17"),
        ),
        (good.replace("2026-03-01", "01.03.2026"), Err(Missing)),
        (good.replace("380", ""), Err(Missing)),
        (format!("<Batch>{good}</Batch>"), Err(Missing)),
        (good.replace("re-17", "re<b/>17"), Err(Ambiguous)),
        (enveloped(&good.repeat(2)), Err(Ambiguous)),
        (
            ubl(&(tax("DE1", "VAT") + &tax("AT1", "VAT") + "EndpointID=1"), ""),
            Err(Ambiguous),
        ),
    ] {
        assert_eq!(key("einvoice", &body), expected.map(String::from), "{body}");
    }
}

#[test]
fn a_seller_that_others_may_share_is_a_caution() {
    use nsquorum_keys::Caution::{SellerWithoutScheme, SeveralSellerIds};
    let vat = tax("DE123", "VAT") + "PartyIdentification/ID=70001";
    for (seller, expected) in [
        ("PartyIdentification/ID=70001", vec![SellerWithoutScheme]),
        ("PartyLegalEntity/CompanyID=HRB1", vec![SellerWithoutScheme]),
        (
            "PartyIdentification/ID@0088=1|PartyIdentification/ID@0060=2",
            vec![SeveralSellerIds],
        ),
        ("PartyIdentification/ID@0088=1|PartyIdentification/ID@0088=1", vec![]),
        (&vat, vec![]),
    ] {
        let body = ubl(seller, "PartyIdentification/ID=1");
        let rule = "einvoice".parse().unwrap();
        let [found] = nsquorum_keys::extract([Some(&rule)], body.as_bytes());
        assert_eq!(found.unwrap().cautions, expected, "{seller}");
    }
}
