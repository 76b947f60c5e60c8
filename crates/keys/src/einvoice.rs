//! The keys of an EN 16931 invoice, which are the same in UBL and CII. Stored keys rest on this definition: another one
//! needs another name.

use quick_xml::events::BytesStart;

use crate::text::SPACE;
use crate::xml::{self, Listener, Value};
use crate::{KeyError, NoKey};

/// So many characters fit into a key, whichever they are.
const NAME_CHARS_MAX: usize = 60;

/// What an open element is to the invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Document,
    Envelope,
    Ubl,
    UblRole(Role),
    UblParty,
    TaxRegistration,
    TaxScheme,
    LegalEntity,
    Identification,
    Cii,
    Header,
    IssueTime,
    Transaction,
    Agreement,
    CiiParty(Role),
    CiiTaxRegistration,
    LegalOrganization,
    Communication,
    Term(Term),
    Elsewhere,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Role {
    #[default]
    Seller,
    Buyer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Term {
    Kind,
    Date,
    Number,
    TaxId,
    TaxSchemeId,
    Party(Form),
}

/// What a party is known by, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Vat,
    Legal,
    Id,
    Address,
    Name,
}

impl Place {
    fn child(self, name: &[u8]) -> Self {
        match (self, name) {
            (Self::Document, b"StandardBusinessDocument") => Self::Envelope,
            (Self::Document | Self::Envelope, b"Invoice" | b"CreditNote") => Self::Ubl,
            (Self::Ubl, b"AccountingSupplierParty") => Self::UblRole(Role::Seller),
            (Self::Ubl, b"AccountingCustomerParty") => Self::UblRole(Role::Buyer),
            (Self::UblRole(_), b"Party") => Self::UblParty,
            (Self::UblParty, b"PartyTaxScheme") => Self::TaxRegistration,
            (Self::UblParty, b"PartyLegalEntity") => Self::LegalEntity,
            (Self::UblParty, b"PartyIdentification") => Self::Identification,
            (Self::TaxRegistration, b"TaxScheme") => Self::TaxScheme,
            (Self::Document | Self::Envelope, b"CrossIndustryInvoice") => Self::Cii,
            (Self::Cii, b"ExchangedDocument") => Self::Header,
            (Self::Cii, b"SupplyChainTradeTransaction") => Self::Transaction,
            (Self::Header, b"IssueDateTime") => Self::IssueTime,
            (Self::Transaction, b"ApplicableHeaderTradeAgreement") => Self::Agreement,
            (Self::Agreement, b"SellerTradeParty") => Self::CiiParty(Role::Seller),
            (Self::Agreement, b"BuyerTradeParty") => Self::CiiParty(Role::Buyer),
            (Self::CiiParty(_), b"SpecifiedTaxRegistration") => Self::CiiTaxRegistration,
            (Self::CiiParty(_), b"SpecifiedLegalOrganization") => Self::LegalOrganization,
            (Self::CiiParty(_), b"URIUniversalCommunication") => Self::Communication,
            _ => self.term(name).map_or(Self::Elsewhere, Self::Term),
        }
    }

    const fn term(self, name: &[u8]) -> Option<Term> {
        Some(match (self, name) {
            (Self::Ubl, b"InvoiceTypeCode" | b"CreditNoteTypeCode") | (Self::Header, b"TypeCode") => Term::Kind,
            (Self::Ubl, b"IssueDate") | (Self::IssueTime, b"DateTimeString") => Term::Date,
            (Self::Ubl | Self::Header, b"ID") => Term::Number,
            (Self::TaxRegistration, b"CompanyID") => Term::TaxId,
            (Self::TaxScheme, b"ID") => Term::TaxSchemeId,
            (Self::CiiTaxRegistration, b"ID") => Term::Party(Form::Vat),
            (Self::LegalEntity, b"CompanyID") | (Self::LegalOrganization, b"ID") => Term::Party(Form::Legal),
            (Self::Identification, b"ID") | (Self::CiiParty(_), b"GlobalID" | b"ID") => Term::Party(Form::Id),
            (Self::UblParty, b"EndpointID") | (Self::Communication, b"URIID") => Term::Party(Form::Address),
            (Self::LegalEntity, b"RegistrationName") | (Self::CiiParty(_), b"Name") => Term::Party(Form::Name),
            _ => return None,
        })
    }
}

impl Form {
    /// As it stands in a key; empty if the text has no value.
    fn written(self, scheme: &str, text: &str) -> String {
        let is_dropped = |c: &char| SPACE.contains(c) || self == Self::Vat && ['.', '-'].contains(c);
        let value: String = text
            .chars()
            .filter(|c| !is_dropped(c))
            .map(|c| c.to_ascii_uppercase())
            .collect();
        match self {
            _ if value.is_empty() => value,
            Self::Vat => format!("vat:{value}"),
            Self::Legal => format!("legal:{scheme}:{value}"),
            Self::Id => format!("id:{scheme}:{value}"),
            Self::Address => format!("address:{scheme}:{value}"),
            Self::Name => format!("name:{value:.NAME_CHARS_MAX$}"),
        }
    }
}

/// What a document says of its invoice.
#[derive(Debug, Default)]
pub(crate) struct Invoice {
    /// The document, and its open elements.
    places: Vec<Place>,
    count: usize,
    kind: Value,
    date: Value,
    number: Value,
    /// By role and form.
    parties: [[Value; 5]; 2],
    /// By role and form: whether it has other values beside the one in `parties`.
    has_others: [[bool; 5]; 2],
    /// Of the open party.
    role: Role,
    /// Of UBL's open tax registration, whose scheme follows its id.
    tax_id: Value,
    is_vat: bool,
    /// Of the open term.
    scheme: String,
    content: Value,
}

impl Invoice {
    /// One that is not wanted looks at nothing.
    pub(crate) fn new(is_wanted: bool) -> Self {
        Self {
            places: Vec::from_iter(is_wanted.then_some(Place::Document)),
            ..Self::default()
        }
    }

    /// The parts of the dedup key, each with its name.
    pub(crate) fn identity(&self) -> Result<Vec<(&'static str, String)>, NoKey> {
        let part = |name, value: &Value| value.only(name).map(|text| (name, text));
        let seller = self.party(
            "the seller's identifier (BT-29, 30, 31 or 34)",
            &self.parties[Role::Seller as usize][..Form::Name as usize],
        )?;
        let (name, date) = part("the year of the issue date (BT-2)", &self.date)?;
        let year = date
            .get(..4)
            .filter(|year| year.bytes().all(|byte| byte.is_ascii_digit()));
        Ok(vec![
            seller,
            part("the type code (BT-3)", &self.kind)?,
            (name, year.unwrap_or_default().to_owned()),
            part("the invoice number (BT-1)", &self.number)?,
        ])
    }

    /// Whether the seller is known by a number that has no scheme, and so may be another seller's too.
    pub(crate) fn is_seller_without_scheme(&self) -> bool {
        let sellers = &self.parties[Role::Seller as usize];
        let text = self.seller_form().map_or("", |form| &sellers[form].text);
        text.starts_with("legal::") || text.starts_with("id::")
    }

    /// Whether the seller has several values of the form that it is known by, of which the key has one.
    pub(crate) fn has_several_seller_ids(&self) -> bool {
        self.seller_form()
            .is_some_and(|form| self.has_others[Role::Seller as usize][form])
    }

    fn seller_form(&self) -> Option<usize> {
        let mut forms = self.parties[Role::Seller as usize].iter();
        forms.position(|form| !form.text.is_empty())
    }

    /// The parts of the order key, each with its name.
    pub(crate) fn buyer(&self) -> Result<Vec<(&'static str, String)>, NoKey> {
        Ok(vec![self.party(
            "the buyer (BT-44 or 46 to 49)",
            &self.parties[Role::Buyer as usize],
        )?])
    }

    fn party(&self, name: &'static str, forms: &[Value]) -> Result<(&'static str, String), NoKey> {
        let best = forms.iter().find(|form| form.is_ambiguous || !form.text.is_empty());
        match self.count {
            0 => Err(KeyError::Missing.at("the root Invoice, CreditNote or CrossIndustryInvoice")),
            1 => Ok((name, best.map(|form| form.only(name)).transpose()?.unwrap_or_default())),
            _ => Err(KeyError::Ambiguous.at("the envelope has several invoices")),
        }
    }

    fn take(&mut self, term: Term, Value { text, is_ambiguous }: Value) {
        let (scheme, party) = (self.scheme.trim_matches(SPACE), &mut self.parties[self.role as usize]);
        let (value, text) = match term {
            Term::Kind => (&mut self.kind, text),
            Term::Date => (&mut self.date, text),
            Term::Number => (&mut self.number, text),
            Term::TaxId => (&mut self.tax_id, Form::Vat.written("", &text)),
            Term::TaxSchemeId => return self.is_vat |= text.trim_matches(SPACE).eq_ignore_ascii_case("VAT"),
            Term::Party(Form::Vat) if !["VA", "VAT"].contains(&scheme) => return,
            // UBL has the creditor id among the party's, and CII has it elsewhere.
            Term::Party(_) if scheme == "SEPA" => return,
            Term::Party(form) => (&mut party[form as usize], form.written(scheme, &text)),
        };
        value.is_ambiguous |= is_ambiguous;
        let Term::Party(form @ (Form::Legal | Form::Id | Form::Address)) = term else {
            return value.add(&text);
        };
        let is_another = !value.text.is_empty() && !text.is_empty() && text != value.text;
        self.has_others[self.role as usize][form as usize] |= is_another;
        if value.text.is_empty() || is_another && text < value.text {
            value.text = text;
        }
    }
}

impl Listener for Invoice {
    fn start(&mut self, element: &BytesStart<'_>) -> bool {
        self.content.is_ambiguous |= self.wants_text();
        let Some(parent) = self.places.last() else { return false };
        let place = parent.child(element.local_name().as_ref());
        match place {
            Place::Ubl | Place::Cii => self.count += 1,
            Place::UblRole(role) | Place::CiiParty(role) => self.role = role,
            Place::TaxRegistration => (self.tax_id, self.is_vat) = (Value::default(), false),
            Place::Term(_) => self.scheme = xml::attribute(element, "schemeID").take(1).collect(),
            _ => {}
        }
        self.places.push(place);
        place != Place::Elsewhere
    }

    fn wants_text(&self) -> bool {
        matches!(self.places.last(), Some(Place::Term(_)))
    }

    fn text(&mut self, text: Option<&str>) {
        self.content.text.extend(text.filter(|_| self.wants_text()));
    }

    fn end(&mut self) {
        match self.places.pop() {
            Some(Place::Term(term)) => {
                let content = std::mem::take(&mut self.content);
                self.take(term, content);
            }
            Some(Place::TaxRegistration) if self.is_vat => {
                let vat = &mut self.parties[self.role as usize][Form::Vat as usize];
                vat.add(&self.tax_id.text);
                vat.is_ambiguous |= self.tax_id.is_ambiguous;
            }
            _ => {}
        }
    }
}
